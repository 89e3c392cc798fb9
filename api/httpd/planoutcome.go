package httpd

import (
	"bytes"
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// addTaskOutcomes adds the settings of a VM that a planned task changes as it runs, such as those of a snapshot rollback.
func (x *exchange) addTaskOutcomes(state *fsm.FSM, plan *api.Plan, after *fsm.View) error {
	for _, change := range plan.Changes {
		task := fsm.Tasks.Get(after, change.Key)
		if change.Kind != api.KindTask || len(change.Before) > 0 || task == nil || task.Kind != api.KindVM {
			continue
		}
		view := state.Foresee(task)
		if view == nil || !x.sees(api.KindVM, task.Object) {
			continue
		}
		outcome, err := settingsChange(fsm.VMs.Get(state.Read(), task.Object), *fsm.VMs.Get(view, task.Object))
		if err != nil {
			return err
		}
		if !bytes.Equal(outcome.Before, outcome.After) {
			plan.Changes = append(plan.Changes, outcome)
		}
	}
	return nil
}

// settingsChange omits the revision and the times, which are not known before the task has run.
func settingsChange(before *api.VM, after api.VM) (change api.Change, err error) {
	labels := after.Labels
	after.Meta = before.Meta
	after.Labels = labels
	change = api.Change{Kind: api.KindVM, Key: api.Key(before.Tenant, before.Name)}
	if change.Before, err = json.Marshal(before); err != nil {
		return change, err
	}
	change.After, err = json.Marshal(&after)
	return change, err
}
