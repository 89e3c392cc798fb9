package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/debvisor/debvisor/api"
)

func recoveryCall(tenant, plan, verb string, body any) *call {
	return &call{method: http.MethodPost, path: "/v1/recovery_plans/" + url.PathEscape(plan) + "/" + verb,
		query: tenantQuery(tenant), in: body}
}

// CheckRecoveryPlan asks each target of a plan, which need not be stored, whether its VMs could start there.
func (c *Client) CheckRecoveryPlan(ctx context.Context, plan *api.RecoveryPlan) ([]api.FailoverPreview, error) {
	previews, err := result[[]api.FailoverPreview](ctx, c, recoveryCall(plan.Tenant, plan.Name, "check", plan), nil)
	if err != nil {
		return nil, err
	}
	return *previews, nil
}

// SyncRecoveryPlan starts a task that ends when every target has a new recovery point.
func (c *Client) SyncRecoveryPlan(ctx context.Context, tenant, plan string, options ...Option) (*api.Action, error) {
	return result[api.Action](ctx, c, recoveryCall(tenant, plan, "sync", nil), options)
}

// KeepRecoveryPlan confirms that no other region runs the VMs of a plan.
func (c *Client) KeepRecoveryPlan(ctx context.Context, tenant, plan string, options ...Option) (*api.Replication, error) {
	return result[api.Replication](ctx, c, recoveryCall(tenant, plan, "keep", nil), options)
}

// PreviewFailover says what a failover would do.
func (c *Client) PreviewFailover(ctx context.Context, tenant, plan string, args api.FailoverArgs) (*api.FailoverPreview, error) {
	return result[api.FailoverPreview](ctx, c, recoveryCall(tenant, plan, "preview", args), nil)
}

// BeginFailover starts a failover, a failback or a test.
func (c *Client) BeginFailover(ctx context.Context, tenant, plan string, args api.FailoverArgs, options ...Option) (*api.Failover, error) {
	return result[api.Failover](ctx, c, recoveryCall(tenant, plan, "failover", args), options)
}

// RetryFailover starts VMs that a failover has left waiting. Only the region that owns the plan accepts it.
func (c *Client) RetryFailover(ctx context.Context, tenant, plan string, args api.RetryFailoverArgs, options ...Option) (
	*api.Failover, error) {
	return result[api.Failover](ctx, c, recoveryCall(tenant, plan, "retry", args), options)
}

// EndFailoverTest lets a test that keeps its clones delete them.
func (c *Client) EndFailoverTest(ctx context.Context, tenant, plan string, options ...Option) (*api.Failover, error) {
	return result[api.Failover](ctx, c, recoveryCall(tenant, plan, "end-test", nil), options)
}

// ReservedNames lists the VMs and volumes of a plan that are in another region or wait for a failover.
func (c *Client) ReservedNames(ctx context.Context, tenant, plan string) (*api.ReservedNames, error) {
	get := recoveryCall(tenant, plan, "reserved", nil)
	get.method = http.MethodGet
	return result[api.ReservedNames](ctx, c, get, nil)
}

// WaitFailover follows a failover until it ends or is Held, also while the cluster has no leader. changed, if not nil, sees
// each state. With an error it returns the last state that it knows.
func (c *Client) WaitFailover(ctx context.Context, run *api.Failover, changed func(*api.Failover)) (*api.Failover, error) {
	for {
		if changed != nil {
			changed(run)
		}
		if !run.Running() || run.Held() {
			return run, nil
		}
		next, _, err := Resource[api.Failover](c, api.KindFailover).Get(ctx, run.Tenant, run.Name,
			ReadOptions{Index: run.Modified, Wait: 10 * time.Second})
		switch api.CodeOf(err) {
		case "":
			run = next
		case api.CodeNoLeader, api.CodeUnavailable, api.CodeUnknown:
			select {
			case <-ctx.Done():
				return run, ctx.Err()
			case <-time.After(time.Second):
			}
		default:
			return run, err
		}
	}
}
