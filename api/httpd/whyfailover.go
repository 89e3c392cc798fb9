package httpd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/recovery"
	"github.com/debvisor/debvisor/fsm"
)

// standby is what waits here for a VM of another region; nil: nothing does, or the caller may not read its plan.
func (s *story) standby(kind, key string) *api.Standby {
	for standby := range fsm.Standbys.By(s.view, "vm", key) {
		if tenant, plan := api.SplitKey(standby.Plan); kind == api.KindVM && s.x.permitted(authz.Read, api.KindRecoveryPlan, tenant, plan) {
			return standby
		}
	}
	return nil
}

func (s *story) presentRecovery(key string) string {
	rep, plan := fsm.Replications.Get(s.view, key), fsm.RecoveryPlans.Get(s.view, key)
	parts := []string{fmt.Sprintf("this region is the %s of recovery plan %s, which region %s owns in term %d", rep.Role, key,
		rep.OwnerRegion, rep.Ownership.Term)}
	switch lag, hasPoint := rep.Lag(s.x.now()); {
	case plan == nil:
	case !hasPoint:
		parts = append(parts, "it has no recovery point yet")
	default:
		parts = append(parts, fmt.Sprintf("its lag is %s with an RPO of %s", recovery.Span(lag), api.TimeSpan(plan.RPOLimit())))
	}
	if recovery.Armed(rep) {
		parts = append(parts, "an automatic failover is armed")
	}
	if run := fsm.FailoverOf(s.view, rep); run != nil && run.State != api.TaskDone {
		parts = append(parts, recovery.Outcome(run))
	}
	return strings.Join(slices.Concat(parts, recovery.Problems(rep), recovery.Errors(rep)), "; ")
}

// failovers adds the ended failovers of a plan.
func (s *story) failovers(plan string) {
	for run := range fsm.Failovers.By(s.view, "plan", plan) {
		if !run.Running() && s.x.permitted(authz.Read, api.KindFailover, run.Tenant, run.Name) {
			s.facts = append(s.facts, api.Fact{Time: run.EndedAt, Index: run.Modified, By: run.By, Text: recovery.Outcome(run)})
		}
	}
}

// recovery adds the steps of a failover, or a plan's changes of owner and its errors. It omits the bookkeeping of each round.
func (s *story) recovery(r *api.Record, res resourceOf, c *api.Change) {
	switch {
	case c.Action() != "update":
		s.change(r, res, c)
	case c.Kind == api.KindFailover:
		if was, is := sides[api.Failover](c); len(was.Steps) != len(is.Steps) && is.Running() {
			s.add(r, "step %d began: %s", len(is.Steps), is.Steps[len(is.Steps)-1].Name)
		}
	default:
		was, is := sides[api.Replication](c)
		if was.Ownership.Term != is.Ownership.Term {
			s.add(r, "region %s became the owner in term %d", is.OwnerRegion, is.Ownership.Term)
		}
		known := append(recovery.Problems(&was), recovery.Errors(&was)...)
		for _, text := range append(recovery.Problems(&is), recovery.Errors(&is)...) {
			if !slices.Contains(known, text) {
				s.add(r, "%s", text)
			}
		}
	}
}

// explainRecovery removes the cluster's own record of a recovery plan from a plan of changes.
func explainRecovery(plan *api.Plan) {
	if len(plan.Changes) > 1 {
		plan.Changes = slices.DeleteFunc(plan.Changes, func(c api.Change) bool { return c.Kind == api.KindReplication })
	}
}
