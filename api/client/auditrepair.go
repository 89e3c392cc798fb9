package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/debvisor/debvisor/api"
)

// RepairAuditLog acknowledges the damage of a node's audit log, and has the node replace its damaged records.
func (c *Client) RepairAuditLog(ctx context.Context, node string, args api.AuditRepairArgs) (*api.AuditRepair, error) {
	path := "/v1/nodes/" + url.PathEscape(node) + "/repair-audit-log"
	return result[api.AuditRepair](ctx, c, &call{method: http.MethodPost, path: path, in: args}, nil)
}
