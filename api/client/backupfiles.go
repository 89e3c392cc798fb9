package client

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/debvisor/debvisor/api"
)

func backupFileCall(tenant, name, route, path string) *call {
	query := tenantQuery(tenant)
	query.Set("path", path)
	return &call{method: http.MethodGet, path: backupPath(name) + route, query: query}
}

// BackupFiles lists a directory in a backup; "/" lists its file systems. The node may have to start a VM first, so the
// client's timeout does not apply.
func (c *Client) BackupFiles(ctx context.Context, tenant, name, path string) (*api.BackupFiles, error) {
	list := &api.BackupFiles{}
	err := c.stream(ctx, backupFileCall(tenant, name, "/files", path), func(resp *http.Response) error {
		if err := json.NewDecoder(resp.Body).Decode(list); err != nil {
			return api.Errorf(api.CodeUnavailable, "the listing was interrupted: %v", err).Do("try again")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return list, nil
}

// ReadBackupFile writes a file in a backup to w, or a directory as a tar archive. After an error, w has incomplete data.
func (c *Client) ReadBackupFile(ctx context.Context, tenant, name, path string, w io.Writer) error {
	return c.stream(ctx, backupFileCall(tenant, name, "/content", path), func(resp *http.Response) error {
		_, err := io.Copy(w, resp.Body)
		if err == nil && resp.Trailer.Get("X-Debvisor-Complete") != "true" {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return api.Errorf(api.CodeUnavailable, "the download was interrupted: %v", err).
				Do("try again; if the node could not read the file, its log has the reason")
		}
		return nil
	})
}
