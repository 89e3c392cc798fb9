package job

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// destroys says what the runs of a job can destroy; empty: nothing.
func destroys(j *api.Job) string {
	if j.Action == nil {
		return ""
	}
	switch j.Action.FullVerb() {
	case api.TaskSnapshotDelete:
		return "permanently delete snapshots"
	case api.TaskSnapshotRevert:
		return "roll back VMs, which can permanently lose their present data"
	}
	return ""
}

func savesDestructive(_ *fsm.View, o fsm.Operation) bool {
	return o.Op == api.KindJob+".put" && destroys(service.BodyOf[api.Job](o)) != ""
}

// losses asks for the consent of all runs when an action is saved, because nobody can be asked later.
func losses(_ service.Caller, plan *service.Plan) (notes []api.Note) {
	for _, c := range plan.Changes {
		was, is := fsm.Jobs.Get(plan.Before, c.Key), fsm.Jobs.Get(plan.After, c.Key)
		if c.Kind == api.KindJob && is != nil && destroys(is) != "" && (was == nil || !sameAction(was.Action, is.Action)) {
			notes = append(notes, plannote.Loss("the runs of job %s %s", c.Key, destroys(is)).On(c.Kind, c.Key))
		}
	}
	return notes
}

// sameAction compares the verb, the arguments and the targets. was may be nil.
func sameAction(was, is *api.JobAction) bool {
	return was != nil && was.FullVerb() == is.FullVerb() && maps.Equal(was.Args, is.Args) && maps.Equal(was.VMs, is.VMs) &&
		slices.Equal(was.VMIDs, is.VMIDs)
}
