package runbook

import (
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// mayDestroy reports whether a step can lose data. A revert can remove a disk or restore any setting. Keep rules and their time
// zone decide which copies stay, a reserve displaces the trash, and a standby can hold snapshots.
func mayDestroy(step api.RunbookStep) bool {
	for attribute := range step.Set {
		named := func(part string) bool { return strings.Contains(attribute, part) }
		if slices.ContainsFunc([]string{"keep", "time_zone", "adopts", "reserve", "retention", "standby.node", "standby.pool"}, named) {
			return true
		}
	}
	return step.Verb == api.VerbRevert
}

func savesDestructive(_ *fsm.View, o fsm.Operation) bool {
	return o.Op == api.KindRunbook+".put" && slices.ContainsFunc(service.BodyOf[api.Runbook](o).Steps, mayDestroy)
}

// losses asks for the consent of all runs when a step is saved, or starts to run without approval.
func losses(_ service.Caller, plan *service.Plan) (notes []api.Note) {
	for _, c := range plan.Changes {
		was, is := fsm.Runbooks.Get(plan.Before, c.Key), fsm.Runbooks.Get(plan.After, c.Key)
		if c.Kind != api.KindRunbook || is == nil {
			continue
		}
		for _, step := range is.Steps {
			same := func(old api.RunbookStep) bool { return old.Verb == step.Verb && maps.Equal(old.Set, step.Set) }
			accepted := was != nil && (was.Approval == is.Approval || !is.Automatic()) && slices.ContainsFunc(was.Steps, same)
			if mayDestroy(step) && !accepted {
				notes = append(notes, plannote.Loss("step %s of runbook %s can permanently delete disks, snapshots or backups when it runs",
					step.Name, c.Key).On(c.Kind, c.Key))
			}
		}
	}
	return notes
}
