package compliance

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/compliance"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes counts VMs of all tenants, so it does nothing for a caller who is limited to some.
func planNotes(caller service.Caller, plan *service.Plan) error {
	for _, c := range plan.Changes {
		if c.Kind == api.KindComplianceRule && len(c.After) > 0 && !caller.TenantBound() {
			plan.Notes = append(plan.Notes, compliance.Summary(plan.After, fsm.ComplianceRules.Get(plan.After, c.Key)))
		}
	}
	return nil
}

func presentComplianceRule(s *service.Story, key string) string {
	if s.Caller.TenantBound() {
		return "compliance rule " + key + " is active; see: debvisor compliance findings"
	}
	return compliance.Summary(s.View, fsm.ComplianceRules.Get(s.View, key))
}
