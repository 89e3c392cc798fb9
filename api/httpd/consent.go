package httpd

import (
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func (x *exchange) acceptsLoss() bool {
	accepted, _ := strconv.ParseBool(x.r.Header.Get(api.HeaderAcceptDataLoss)) // the route has refused other values
	return accepted || x.consented
}

// checkConsent refuses entries that permanently destroy data which the request neither names nor accepts to lose. The losses
// are those that the route has added to x.notes, and those that the services find in a dry run.
func (x *exchange) checkConsent(entries ...fsm.Entry) error {
	if x.acceptsLoss() {
		return nil
	}
	operations := operationsIn(entries)
	rules := x.s.services.LossRules(x.s.cfg.Cluster.State().Read(), operations)
	if len(rules) == 0 && service.RefuseLosses(x.notes) == nil {
		return nil
	}
	if _, err := x.barrier(ReadOptions{}); err != nil {
		return err
	}
	imports, err := x.catalogImports(entries)
	if err != nil {
		return err
	}
	state := x.s.cfg.Cluster.State().Copy()
	plan, after, refusal := state.Plan(x.stamped(append(imports, entries...)))
	switch {
	case refusal != nil && len(entries) == 1:
		return nil // Apply refuses it too, or recognizes a retry
	case refusal != nil && x.s.cfg.Cluster.State().CarriedOut(x.requestID+"/0"):
		return nil // a retry of an apply in parts
	case refusal != nil: // the parts before the refused one would be applied unchecked
		return x.unlessSeen(refusal)
	}
	found := service.FindLosses(caller{x}, &service.Plan{Plan: plan, Before: state.Read(), After: after, Operations: operations}, rules)
	return service.RefuseLosses(append(found, x.notes...))
}
