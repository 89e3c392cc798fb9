package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// CheckedStandby is the body of replication.checked.
type CheckedStandby struct {
	PlanKey
	Region string           `json:"region,omitzero"` // of the target that answered; empty: this region checked itself
	Check  api.StandbyCheck `json:"check"`
}

// RecordStandbyCheck stores the result of a check. The leader proposes it only when the result has changed.
var RecordStandbyCheck = planEffect("replication.checked", func(_ *Tx, rep *api.Replication, in CheckedStandby) *api.Error {
	if in.Check.Term != rep.Ownership.Term {
		return api.Errorf(api.CodeConflict, "has changed its owner since the check")
	}
	if in.Region == "" {
		rep.Check = in.Check.Cleaned()
		return nil
	}
	t := rep.Target(in.Region)
	if t == nil {
		return api.Errorf(api.CodeConflict, "has no such target")
	}
	t.Check = in.Check.Cleaned()
	return nil
}).from(VersionStandbyChecks)

// SelectsNoVM reports whether the owner of a plan has nothing to replicate. It scans the tenant only if the plan's own VMs are gone.
func SelectsNoVM(r Reader, rep *api.Replication) bool {
	plan := RecoveryPlans.Get(r, keyOf(&rep.Meta))
	return rep.Active() && !slices.ContainsFunc(PlanVMs(r, rep), plan.Covers) && len(CoveredVMs(r, plan)) == 0
}
