package cost

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// judgeQuotas reports a quota that was lowered below the usage. That removes nothing, but refuses all growth.
func judgeQuotas(r *service.Report) {
	for tenant := range fsm.Tenants.All(r.View) {
		if tenant.Quota == nil {
			continue
		}
		var exceeded []string
		u := api.TenantUsage{Quota: tenant.Quota, Total: fsm.TotalUsage(r.View, tenant.Name)}
		if r.View.ClusterVersion() >= fsm.Version7 && (u.Quota.DiskBytes != nil || len(u.Quota.Pools) > 0) {
			u.Disk, u.Pools = fsm.SpaceUsageOf(r.View, fsm.Subtree(r.View, tenant.Name)...)
			u.Total.DiskBytes = u.Disk.Total()
		}
		for _, a := range u.Amounts() {
			if a.Bound != nil && a.Used > *a.Bound {
				exceeded = append(exceeded, fmt.Sprintf("%s: %s of %s", strings.TrimSuffix(a.Name, "_bytes"), a.Text(a.Used), a.Text(*a.Bound)))
			}
		}
		c := r.Check(&tenant.Meta, api.EventQuotaExceeded)
		if len(exceeded) == 0 {
			c.OK("tenant %s is within its quota", tenant.Name)
			continue
		}
		c.Fail("tenant %s uses more than its quota (%s)", tenant.Name, strings.Join(exceeded, ", "))
		c.Manually("Raise the quota, or reduce the tenant's usage.").See("tenant usage %s", tenant.Name)
	}
}
