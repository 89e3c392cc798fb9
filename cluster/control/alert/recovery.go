package alert

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/recovery"
	"github.com/debvisor/debvisor/cluster/analysis"
	"github.com/debvisor/debvisor/fsm"
)

func (p *pass) recoveryPlans(out *observations, event string) {
	for plan := range fsm.RecoveryPlans.All(p.view) {
		key := api.Key(plan.Tenant, plan.Name)
		rep := fsm.Replications.Get(p.view, key)
		add := func(state analysis.State, parts ...string) {
			out.add(state, api.KindRecoveryPlan, key, "recovery plan %s: %s", key, strings.Join(parts, "; "))
		}
		lag, _ := rep.Lag(p.now)
		switch run, problems := fsm.FailoverOf(p.view, rep), recovery.Problems(rep); {
		case event == api.EventRPOMissed && lag > plan.RPOLimit():
			text := "it has no recovery point"
			if point := recovery.Newest(rep); point != nil {
				text = "its newest recovery point is from " + timeText(point.Time)
				if point.Partial() {
					text = "some of its VMs have not been sent since " + timeText(point.Time)
				}
			}
			add(analysis.Active, append([]string{"the RPO of " + api.TimeSpan(plan.RPOLimit()) + " is missed", text}, recovery.Errors(rep)...)...)
		case event == api.EventFailoverFailed && run.Running():
			add(analysis.Unchanged)
		case event == api.EventFailoverFailed && run != nil && run.State == api.TaskFailed:
			add(analysis.Active, recovery.Outcome(run))
		case event == api.EventRecoveryNotReady && len(problems) > 0:
			add(analysis.Active, problems...)
		}
	}
}

func (p *pass) regions(out *observations) {
	for region := range fsm.Regions.All(p.view) {
		if region.State == api.RegionUnreachable {
			out.add(analysis.Active, api.KindRegion, region.Name, "region %s is unreachable: %s", region.Name, region.Reason)
		}
	}
}
