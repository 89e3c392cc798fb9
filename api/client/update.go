package client

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// Updates lists the pending updates of the hosts, with the progress of the last rolling update.
func (c *Client) Updates(ctx context.Context) (*api.UpdateStatus, error) {
	return read[api.UpdateStatus](ctx, c, "/v1/updates", nil)
}

// PlanUpdate predicts a rolling update, and changes nothing.
func (c *Client) PlanUpdate(ctx context.Context, args api.UpdateArgs) (*api.UpdatePlan, error) {
	return postJSON[api.UpdatePlan](ctx, c, "/v1/updates/plan", args, nil)
}

// SetUpHA turns peer leases on, and sets up fencing on the hosts that allow host commands. There is no task if none needs that.
func (c *Client) SetUpHA(ctx context.Context, args api.HASetupArgs, options ...Option) (*api.Action, error) {
	return postJSON[api.Action](ctx, c, "/v1/cluster/setup-ha", args, options)
}

// UpdateNodes starts or resumes a rolling update.
func (c *Client) UpdateNodes(ctx context.Context, args api.UpdateArgs, options ...Option) (*api.Action, error) {
	return postJSON[api.Action](ctx, c, "/v1/updates", args, options)
}
