package client

import (
	"context"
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
