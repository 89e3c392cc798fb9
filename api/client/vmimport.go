package client

import (
	"context"
	"net/url"

	"github.com/coder/websocket"
)

// OpenImport opens the WebSocket of an import of a VM or a volume, as kind says. docs/guide/import.md describes its messages.
func (c *Client) OpenImport(ctx context.Context, tenant, kind string, plan bool) (*websocket.Conn, error) {
	q := tenantQuery(tenant)
	if plan {
		q.Set("plan", "true")
	}
	return c.dialSocket(ctx, "/v1/import/"+url.PathEscape(kind), q, "debvisor")
}
