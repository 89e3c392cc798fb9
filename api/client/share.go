package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// Mounts lists the state of a network share on each node. kind is api.KindPool or api.KindBackupStore.
func (c *Client) Mounts(ctx context.Context, kind, name string) ([]api.MountStatus, error) {
	k, _ := api.LookupKind(kind)
	mounts, err := read[[]api.MountStatus](ctx, c, "/v1/"+k.Plural+"/"+url.PathEscape(name)+"/mounts", nil)
	if err != nil {
		return nil, err
	}
	return *mounts, nil
}

// TestLocks has each node of a shared directory pool test whether its file locks could be revoked after a failure.
func (c *Client) TestLocks(ctx context.Context, pool string) ([]api.LockTest, error) {
	path := "/v1/pools/" + url.PathEscape(pool) + "/test-locks"
	tests, err := result[[]api.LockTest](ctx, c, &call{method: http.MethodPost, path: path, wait: onceWait}, nil)
	if err != nil {
		return nil, err
	}
	return *tests, nil
}
