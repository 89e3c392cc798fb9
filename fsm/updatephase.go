package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// updateMaintenance is the reason of the cordon that an update sets.
const updateMaintenance = "host update"

// UpdateAdvance is the body of node_update.advance.
type UpdateAdvance struct {
	Node  string `json:"node"`
	Step  uint64 `json:"step"`  // that the leader saw
	Phase string `json:"phase"` // a later one
	Note  string `json:"note,omitzero"`

	Problems  []string `json:"problems,omitzero"`  // with the phase download
	Moved     []string `json:"moved,omitzero"`     // with the phase drain
	Unmovable []string `json:"unmovable,omitzero"` // likewise
}

// AdvanceUpdate begins a phase of a node's update. The same entry cordons the node, or stops or starts its VMs, so a change of
// the leader neither repeats nor forgets that.
var AdvanceUpdate = transition("node_update.advance", NodeUpdates, func(tx *Tx, in UpdateAdvance) (*api.NodeUpdate, *api.Error) {
	u, err := updateAt(tx, in.Node, in.Step)
	if err != nil {
		return nil, err
	}
	if len(in.Moved)+len(in.Unmovable) > api.UpdateVMsMax || len(in.Problems) > api.UpdateProblemsMax {
		return nil, updateConflict(&u, "has more than %d VMs or %d problems", api.UpdateVMsMax, api.UpdateProblemsMax)
	}
	if err := leavePhase(tx, &u, in.Phase); err != nil {
		return nil, err
	}
	setPhase(tx, &u, in.Phase)
	u.Note = cmp.Or(api.CleanText(in.Note, api.TextLengthMax), u.Note)
	if err := enterPhase(tx, &u, in); err != nil {
		return nil, err
	}
	return NodeUpdates.put(tx, u), nil
}).from(VersionUpdates)

// UpdateDrainTask names the task that drains a node which is in the phase drain.
func UpdateDrainTask(u *api.NodeUpdate) string { return fmt.Sprintf("update-drain-%d", u.Step) }

func updateConflict(u *api.NodeUpdate, format string, args ...any) *api.Error {
	return api.Errorf(api.CodeConflict, format, args...).On(api.KindNode, u.Name)
}

func updateAt(tx *Tx, node string, step uint64) (api.NodeUpdate, *api.Error) {
	u := ActiveUpdate(tx, node)
	if u == nil || u.Step != step || Tasks.Get(tx, u.Task).Cancel {
		return api.NodeUpdate{}, api.Errorf(api.CodeConflict, "is not at step %d of a running update", step).On(api.KindNode, node)
	}
	return *u, nil
}

func setPhase(tx *Tx, u *api.NodeUpdate, phase string) {
	u.Phase = phase
	u.Step = tx.Index
	u.PhaseAt = tx.Time
	u.HostDone = false
}

func bootID(r Reader, node string) string {
	if host := HostPackages.Get(r, node); host != nil {
		return host.Status.BootID
	}
	return ""
}

// leavePhase checks that a node may proceed to the next phase, and notes its reboot.
func leavePhase(tx *Tx, u *api.NodeUpdate, next string) *api.Error {
	if phases := api.UpdatePhases(); slices.Index(phases, next) <= slices.Index(phases, u.Phase) {
		return updateConflict(u, "cannot go from the phase %s to %.32q", u.Phase, next)
	}
	for other := range NodeUpdates.All(tx) {
		if other.Task == u.Task && other.Name != u.Name && other.Phase != api.UpdatePending && other.Phase != api.UpdateDone {
			return updateConflict(u, "must wait for the update of node %s", other.Name)
		}
	}
	if u.BootID != "" && u.BootID != bootID(tx, u.Name) {
		u.Rebooted = true
		u.RebootUntil = time.Time{}
	} else if u.Phase == api.UpdateReboot {
		return updateConflict(u, "has not reported a new boot ID")
	}
	return nil
}

func enterPhase(tx *Tx, u *api.NodeUpdate, in UpdateAdvance) *api.Error {
	switch u.Phase {
	case api.UpdateDownload:
		if !u.Cordoned || !Nodes.Get(tx, u.Name).Unschedulable { // otherwise the failed update may have caused them
			u.Problems = in.Problems
		}
		u.StartedAt = tx.Time
		if tx.ClusterVersion() >= versionDisturbance { // a rollout may have taken the node since the leader looked
			return Disturbance{Node: u.Name}.Obstacle(tx)
		}
	case api.UpdateDrain:
		return drainForUpdate(tx, u, in)
	case api.UpdateShutdown:
		return stopUnmovable(tx, u)
	case api.UpdateUpgrade:
		if u.Scope == api.UpdateScopeDebvisor { // the node may not have been drained, and no VM that could fail over may arrive
			cordonForUpdate(tx, u)
		}
		return disruptionObstacle(tx, u, false)
	case api.UpdateReboot:
		u.BootID = bootID(tx, u.Name)
		return disruptionObstacle(tx, u, false)
	case api.UpdateRefill:
		uncordonAfterUpdate(tx, u)
		return startUnmovable(tx, u)
	case api.UpdateDone:
		u.Moved, u.Unmovable, u.Stopped, u.Problems = nil, nil, nil, nil
	}
	return nil
}

// disruptionObstacle says why a host must not be upgraded or rebooted now. claimed says that the host itself asks.
func disruptionObstacle(tx *Tx, u *api.NodeUpdate, claimed bool) *api.Error {
	if !Nodes.Get(tx, u.Name).Unschedulable {
		return updateConflict(u, "was uncordoned during the update")
	}
	for i := range Instances.By(tx, "owner", u.Name) {
		if i.Executing() && (u.Scope != api.UpdateScopeDebvisor || !outlivesAgent(tx, i) && !hasPeerLease(tx, u.Name)) {
			return updateConflict(u, "still runs vm %s", i.VM).Naming(api.KindVM, i.VM)
		}
	}
	if i := first(Instances.By(tx, "arriving", u.Name)); i != nil {
		return updateConflict(u, "is the target of a migration of vm %s", i.VM).Naming(api.KindVM, i.VM)
	}
	d := Disturbance{Node: u.Name, Reboots: u.Phase == api.UpdateReboot, claimed: claimed}
	if tx.ClusterVersion() < versionDisturbance {
		return d.QuorumObstacle(tx)
	}
	return d.Obstacle(tx)
}

// outlivesAgent reports whether a guest keeps running however long its agent is down.
func outlivesAgent(r Reader, i *api.Instance) bool {
	board := Boards.Get(r, i.Owner)
	return i.Guard == "" && (board == nil || board.Manual)
}

// hasPeerLease reports whether the supervisors may keep a node's guests running while its agent restarts. Only the node knows
// whether they do, so the leader asks it before it spares the node a drain.
func hasPeerLease(tx *Tx, node string) bool {
	return tx.ClusterVersion() >= Version7 && len(Nodes.Get(tx, node).PeerLease.Guarantors) > 0
}

// GuestsMayFailOver reports whether a slow restart of a node's agent could stop one of its guests.
func GuestsMayFailOver(r Reader, node string) bool {
	for i := range Instances.By(r, "owner", node) {
		if i.State != api.InstanceStopped && !outlivesAgent(r, i) {
			return true
		}
	}
	return false
}

func cordonForUpdate(tx *Tx, u *api.NodeUpdate) {
	n := *Nodes.Get(tx, u.Name)
	if !u.Cordoned || n.Maintenance != updateMaintenance {
		u.WasCordoned = n.Unschedulable
		u.Maintenance = n.Maintenance
	}
	u.Cordoned = true
	n.Unschedulable = true
	n.Maintenance = updateMaintenance
	Nodes.put(tx, n)
}

// uncordonAfterUpdate restores the earlier cordon, unless an operator has set another one meanwhile.
func uncordonAfterUpdate(tx *Tx, u *api.NodeUpdate) {
	if n := *Nodes.Get(tx, u.Name); u.Cordoned && n.Maintenance == updateMaintenance {
		n.Unschedulable = u.WasCordoned
		n.Maintenance = u.Maintenance
		Nodes.put(tx, n)
	}
	u.Cordoned = false
}

func drainForUpdate(tx *Tx, u *api.NodeUpdate, in UpdateAdvance) *api.Error {
	if len(in.Unmovable) > 0 && LastUpdate(tx).Args.Unmovable != api.UnmovableShutdown {
		return updateConflict(u, "has VMs that cannot migrate")
	}
	u.Moved = existingVMs(tx, slices.Concat(u.Moved, in.Moved))
	u.Unmovable = existingVMs(tx, in.Unmovable)
	cordonForUpdate(tx, u)
	if Nodes.Get(tx, u.Name).Witness {
		return nil
	}
	_, err := submitTask(tx, TaskSubmit{Name: UpdateDrainTask(u), Verb: api.TaskDrain, Kind: api.KindNode, Object: u.Name,
		Args: encodeArgs(api.DrainArgs{Reason: updateMaintenance})})
	return err
}

// existingVMs sorts IDs, and drops duplicates and those of deleted VMs.
func existingVMs(r Reader, ids []string) []string {
	sorted := slices.Compact(slices.Sorted(slices.Values(ids)))
	return slices.DeleteFunc(sorted, func(id string) bool { return first(VMs.By(r, "id_of", id)) == nil })
}

func stopUnmovable(tx *Tx, u *api.NodeUpdate) *api.Error {
	for _, id := range u.Unmovable {
		vm, i := first(VMs.By(tx, "id_of", id)), Instances.Get(tx, id)
		if vm == nil || !vm.On() || i == nil || i.Owner != u.Name {
			continue
		}
		if _, err := powerVM(tx, VMPower{Tenant: vm.Tenant, Name: vm.Name, Power: api.PowerOff}); err != nil {
			return err
		}
		u.Stopped = append(slices.Clip(u.Stopped), id)
	}
	u.Stopped = existingVMs(tx, u.Stopped)
	return nil
}

// startUnmovable starts every VM that it can. The leader reports those that stay off.
func startUnmovable(tx *Tx, u *api.NodeUpdate) *api.Error {
	for _, id := range u.Stopped {
		vm := first(VMs.By(tx, "id_of", id))
		if vm == nil || vm.On() || StartRefusal(tx, vm) != nil {
			continue
		}
		if _, err := powerVM(tx, VMPower{Tenant: vm.Tenant, Name: vm.Name, Power: api.PowerOn}); err != nil {
			return err
		}
	}
	return nil
}

// UpdateReport is the body of node_update.report.
type UpdateReport struct {
	Node  string `json:"node"`
	Step  uint64 `json:"step"`
	Error string `json:"error,omitzero"` // fails the update
}

// ReportUpdate records that a host has done its part of a phase. In the phase reboot it is a claim: the host reboots only after
// Apply has accepted it, and has thus checked the quorum once more.
var ReportUpdate = effect("node_update.report", func(tx *Tx, in UpdateReport) *api.Error {
	u, err := updateAt(tx, in.Node, in.Step)
	if err != nil {
		return err
	}
	if in.Error != "" {
		failUpdate(tx, &u, in.Error)
		return nil
	}
	if u.Phase == api.UpdateReboot {
		if err := disruptionObstacle(tx, &u, true); err != nil {
			failUpdate(tx, &u, "the reboot was aborted: "+err.Message)
			return nil
		}
		u.RebootUntil = u.PhaseAt.Add(cmp.Or(LastUpdate(tx).Args.MaxWait, api.UpdateRebootTimeout))
	}
	if host := HostPackages.Get(tx, u.Name); host != nil && u.Phase == api.UpdateDownload {
		u.Packages = max(u.Packages, host.Status.Pending)
	}
	u.HostDone = true
	NodeUpdates.put(tx, u)
	return nil
}).forAgents().from(VersionUpdates)
