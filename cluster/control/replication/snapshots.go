package replication

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Snapshots are not replicated, so writing a standby again on another node loses them. Only a failover may do that, because its
// plan names them. A timeout or a test may not, as long as their node can return.

func mayReturn(view *fsm.View, node string) bool {
	n := fsm.Nodes.Get(view, node)
	return n != nil && n.Lease != api.NodeLive
}

// standbySnapshots names the snapshots that a standby has on a node that is down. s may be nil.
func standbySnapshots(view *fsm.View, s *api.Standby) (names []string) {
	if s == nil || s.Stale || fsm.StandbyUnusable(view, s) == "" || !mayReturn(view, fsm.StandbyNode(view, s)) {
		return nil
	}
	for _, snapshot := range s.Snapshots {
		names = append(names, snapshot.Name)
	}
	return names
}

// unsavedSnapshots names the snapshots that a former owner's VM has on a node that is down.
func unsavedSnapshots(view *fsm.View, vm *api.VM) (names []string) {
	if !mayReturn(view, fsm.MissingNode(view, vm)) {
		return nil
	}
	for snapshot := range fsm.Snapshots.By(view, "vm_id", vm.ID) {
		names = append(names, snapshot.Name)
	}
	return names
}

// snapshotAdvice follows the reason why a VM waits for its node.
const snapshotAdvice = "; that node has the VM's snapshots, so start it, or give them up with a failback or by removing the node"

// snapshotWarnings says which snapshots a failover to this region loses. rep may be nil.
func snapshotWarnings(view *fsm.View, rep *api.Replication, mode string) []api.Note {
	if rep == nil || mode == api.FailoverTest {
		return nil
	}
	var names []string
	for s := range fsm.Standbys.By(view, "plan", keyOf(rep)) {
		names = append(names, standbySnapshots(view, s)...)
	}
	for _, vm := range fsm.PlanVMs(view, rep) {
		names = append(names, unsavedSnapshots(view, vm)...)
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []api.Note{warningNote("these snapshots are deleted, because their nodes at the target are down: %s", strings.Join(names, ", "))}
}
