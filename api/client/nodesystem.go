package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/debvisor/debvisor/api"
)

// NodeSystem describes the host of a node.
func (c *Client) NodeSystem(ctx context.Context, node string) (*api.NodeSystem, error) {
	return read[api.NodeSystem](ctx, c, "/v1/nodes/"+url.PathEscape(node)+"/system", nil)
}

// NodeLog returns the last lines of a node's log.
func (c *Client) NodeLog(ctx context.Context, node string, tail int) (*api.NodeLog, error) {
	return read[api.NodeLog](ctx, c, "/v1/nodes/"+url.PathEscape(node)+"/log", url.Values{"tail": {strconv.Itoa(tail)}})
}

// NodeJournal returns a page of the systemd journal of a node's host.
func (c *Client) NodeJournal(ctx context.Context, node string, q api.JournalQuery) (*api.NodeJournal, error) {
	query := url.Values{"tail": {strconv.Itoa(q.Tail)}}
	for name, value := range map[string]string{"source": q.Source, "boot": q.Boot, "before": q.Before} {
		if value != "" {
			query.Set(name, value)
		}
	}
	return read[api.NodeJournal](ctx, c, "/v1/nodes/"+url.PathEscape(node)+"/journal", query)
}

// HardwareHealth returns the last check of a node's disks, arrays and bonds.
func (c *Client) HardwareHealth(ctx context.Context, node string) (*api.HardwareHealth, error) {
	return read[api.HardwareHealth](ctx, c, "/v1/nodes/"+url.PathEscape(node)+"/hardware", nil)
}

// VMEncryption says whether a VM's data is encrypted at rest.
func (c *Client) VMEncryption(ctx context.Context, tenant, name string) (*api.VMEncryption, error) {
	return read[api.VMEncryption](ctx, c, "/v1/vms/"+url.PathEscape(name)+"/encryption", tenantQuery(tenant))
}
