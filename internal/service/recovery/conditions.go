package recovery

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/recovery"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgePlans(r *service.Report) {
	for plan := range fsm.RecoveryPlans.All(r.View) {
		key := api.Key(plan.Tenant, plan.Name)
		rep := fsm.Replications.Get(r.View, key)
		fail := func(code string, parts ...string) {
			r.Check(&plan.Meta, code).Fail("recovery plan %s: %s", key, strings.Join(parts, "; "))
		}
		if lag, _ := rep.Lag(r.Now); lag > plan.RPOLimit() {
			missed := []string{"the RPO of " + api.TimeSpan(plan.RPOLimit()) + " is missed", newestText(rep)}
			fail(api.EventRPOMissed, append(missed, recovery.Errors(rep)...)...)
		}
		if run := fsm.FailoverOf(r.View, rep); run.Running() {
			r.Check(&plan.Meta, api.EventFailoverFailed).Unknown("recovery plan %s: a failover is running", key)
		} else if run != nil && run.State == api.TaskFailed {
			fail(api.EventFailoverFailed, recovery.Outcome(run))
		}
		if problems := recovery.Problems(rep); len(problems) > 0 {
			fail(api.EventRecoveryNotReady, problems...)
		}
	}
}

func newestText(rep *api.Replication) string {
	switch point := recovery.Newest(rep); {
	case point == nil:
		return "it has no recovery point"
	case point.Partial():
		return "some of its VMs have not been sent since " + service.TimeText(point.Time)
	default:
		return "its newest recovery point is from " + service.TimeText(point.Time)
	}
}
