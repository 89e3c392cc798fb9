package fsmtest

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func updateMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.AdvanceUpdate.Op():  (*Generator).advanceUpdate,
		fsm.ReportUpdate.Op():   (*Generator).reportUpdate,
		fsm.ReportPackages.Op(): (*Generator).reportPackages,
	}
}

// updating is the node that an update works on, or else one that waits for it.
func (g *Generator) updating() (found *api.NodeUpdate) {
	for n := range fsm.Nodes.All(g.view) {
		if u := fsm.ActiveUpdate(g.view, n.Name); u != nil && (found == nil || u.Phase != api.UpdatePending) {
			found = u
		}
	}
	return found
}

func (g *Generator) submitUpdate() fsm.Entry {
	args := api.UpdateArgs{All: !g.chance(3), Reboot: pick(g, "", api.RebootAlways, api.RebootNever),
		Unmovable: pick(g, "", api.UnmovableShutdown, api.UnmovableShutdown)}
	if g.view.ClusterVersion() >= fsm.Version6 && args.Reboot != "" && g.chance(2) {
		args.Scope = api.UpdateScopeReboot
		if args.Reboot == api.RebootNever {
			args.Scope = pick(g, api.UpdateScopeDebvisor, api.UpdateScopeLists)
		}
	}
	if !args.All {
		args.Nodes = []string{g.node()}
	}
	raw, _ := json.Marshal(args) // strings and booleans
	return fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: fmt.Sprint("update-", g.serial), Verb: api.TaskUpdate, Args: raw})
}

func (g *Generator) advanceUpdate() fsm.Entry {
	u := g.updating()
	if u == nil {
		return g.submitUpdate()
	}
	phases := api.UpdatePhases()
	next := min(slices.Index(phases, u.Phase)+pick(g, 0, 1, 1, 2, 2, 4), len(phases)-1)
	in := fsm.UpdateAdvance{Node: u.Name, Step: g.revision(u.Step), Phase: phases[next], Note: g.text()}
	for i := range fsm.Instances.By(g.view, "owner", u.Name) {
		list := pick(g, &in.Moved, &in.Unmovable)
		*list = append(*list, i.Name)
	}
	return fsm.AdvanceUpdate.Entry(in)
}

func (g *Generator) reportUpdate() fsm.Entry {
	u := g.updating()
	if u == nil {
		return g.submitUpdate()
	}
	return fsm.ReportUpdate.Entry(fsm.UpdateReport{Node: u.Name, Step: pick(g, u.Step, u.Step, 0), Error: pick(g, "", "", g.text())})
}

func (g *Generator) reportPackages() fsm.Entry {
	in := fsm.PackageReport{Node: g.node(), Status: api.PackageStatus{BootID: g.uuid(g.source.IntN(3)), Pending: pick(g, -1, 0, 5),
		Security: pick(g, 0, 9), RebootReason: g.text(), ListsAt: g.now, Packages: []api.PendingPackage{{Name: g.text()}}}}
	if n := fsm.Nodes.Get(g.view, in.Node); n != nil {
		in.Epoch = g.revision(n.Epoch)
	}
	return fsm.ReportPackages.Entry(in)
}

// checkUpdates: an update runs exactly as long as its task, on one node at a time, and no row outlives its node.
func checkUpdates(view *fsm.View) error {
	if last := fsm.LastUpdate(view); last != nil {
		t := fsm.Tasks.Get(view, last.Task)
		if running := t != nil && !t.Ended(); running != (last.State == api.TaskRunning) {
			return fmt.Errorf("the update is %s, unlike its task %s", last.State, last.Task)
		}
	}
	working := 0
	for u := range fsm.NodeUpdates.All(view) {
		if fsm.Nodes.Get(view, u.Name) == nil {
			return fmt.Errorf("the update of %s has outlived its node", u.Name)
		}
		if fsm.ActiveUpdate(view, u.Name) != nil && u.Phase != api.UpdatePending {
			working++
		}
	}
	if working > 1 {
		return fmt.Errorf("%d nodes are updated at once", working)
	}
	return nil
}
