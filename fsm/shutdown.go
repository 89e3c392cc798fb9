package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// ShutdownOf returns how a task stops the guest of its VM. stops is false for a verb that stops none.
func ShutdownOf(r Reader, t *api.Task) (options api.ShutdownOptions, stops bool) {
	// Arguments that cannot be parsed are refused when the task is submitted or run.
	switch t.Verb {
	case api.TaskStop, api.TaskDrill:
		options.Force = true
	case api.TaskRestart, api.TaskShutdown:
		_ = json.Unmarshal(t.Args, &options)
		if strings.HasPrefix(t.Name, failoverStopPrefix) { // a failover stores no false
			options = options.Forcing()
		}
	case api.TaskSnapshotRevert:
		var args api.SnapshotRevertArgs
		_ = json.Unmarshal(t.Args, &args)
		options = args.Shutdown.Forcing()
		options.Force = options.Force || r.ClusterVersion() < VersionGuestSettings
	default:
		return options, false
	}
	return options, true
}

// extraShutdownTime checks the shutdown options of a task, and returns how much longer than by default its guest may take.
func extraShutdownTime(tx *Tx, t *api.Task) (time.Duration, *api.Error) {
	options, stops := ShutdownOf(tx, t)
	if !stops || tx.ClusterVersion() < VersionGuestSettings {
		return 0, nil
	}
	if err := options.Validate(); err != nil {
		return 0, api.AsError(err).OnMissing(t.Kind, t.Object)
	}
	vm := VMs.Get(tx, t.Object)
	if vm == nil {
		return 0, nil
	}
	return max(0, options.Timeout(vm, Instances.Get(tx, vm.ID))-api.ShutdownTimeoutDefault), nil
}

// submitShutdown is the rule of a vm.shutdown task. The VM's power stays on until the task is done, so that nothing stops the
// guest after the task has failed.
func submitShutdown(tx *Tx, t *api.Task) *api.Error {
	if err := argsOf(t, &api.ShutdownOptions{}); err != nil {
		return err
	}
	vm := VMs.Get(tx, t.Object)
	if !vm.On() && Instances.Get(tx, vm.ID).Executing() {
		return vmConflict(vm, "is already shutting down, and is force stopped after its shutdown timeout").
			Do("cancel that first: debvisor vm start %s", vm.Name)
	}
	cancelShutdown(tx, vm)
	return nil
}

// StopsByTask reports whether a request to stop a VM is a vm.shutdown task, which can fail. Otherwise no node could run that task
// now, or there is no guest to wait for, and the request sets the power to off.
func StopsByTask(r Reader, vm *api.VM) bool {
	if vm == nil || !vm.On() || r.ClusterVersion() < VersionGuestSettings {
		return false
	}
	i := Instances.Get(r, vm.ID)
	if !i.Executing() || i.Migration != nil {
		return false
	}
	n := Nodes.Get(r, i.Owner)
	return n != nil && n.Lease == api.NodeLive
}

// ForcedOff reports whether the guest of a VM whose power is off is force stopped after its timeout. That is the case if its
// host is about to restart or power off, if another region has taken it over, in a drill, in a failover that may force, and
// while its tenant is suspended.
func ForcedOff(r Reader, vm *api.VM) bool {
	if i := Instances.Get(r, vm.ID); i != nil {
		if u := NodeUpdates.Get(r, i.Owner); u != nil && u.Phase == api.UpdateShutdown && slices.Contains(u.Stopped, vm.ID) {
			return true
		}
	}
	if s := LocalStandbys.Get(r, vm.ID); s != nil && s.HaltedBy != "" {
		if t := Tasks.Get(r, s.HaltedBy); t != nil && t.Drill != nil {
			return true
		}
	}
	if rep := ReplicationOf(r, vm.ID); rep != nil {
		run := FailoverOf(r, rep)
		failoverForces := run != nil && run.Shutdown.NoForce == nil && slices.Contains(rep.Stopped, vm.ID)
		if failoverForces || rep.Role == api.RoleStandby {
			return true
		}
	}
	return ActiveClusterShutdown(r) != nil || Suspended(r, vm.Tenant)
}

// shutdownReportTime is how long a node may take to begin a shutdown and to report its end.
const shutdownReportTime = 15 * time.Second

// ShutdownOverdue reports whether a guest still runs although the VM's power has been off for longer than its shutdown timeout.
func ShutdownOverdue(r Reader, vm *api.VM, now time.Time) bool {
	i := Instances.Get(r, vm.ID)
	return !vm.On() && i.Executing() && now.Sub(vm.ModifiedAt) > api.ShutdownOptions{}.Timeout(vm, i)+shutdownReportTime
}

// ActiveShutdown is the vm.shutdown task of a VM that has not ended; nil: there is none.
func ActiveShutdown(r Reader, vm *api.VM) *api.Task {
	for t := range Tasks.By(r, "object", api.KindVM+"/"+keyOf(&vm.Meta)) {
		if t.Verb == api.TaskShutdown && !t.Ended() {
			return t
		}
	}
	return nil
}

// cancelShutdown ends the shutdown task of a VM, because a later request replaces it.
func cancelShutdown(tx *Tx, vm *api.VM) {
	if active := ActiveShutdown(tx, vm); active != nil {
		t := *active
		t.Cancel = true
		endTask(tx, &t, api.TaskCancelled)
		Tasks.put(tx, t)
	}
}

// endShutdownTask sets the power of a VM to off once its guest has shut down.
func endShutdownTask(tx *Tx, t *api.Task) {
	if t.Verb != api.TaskShutdown || t.State != api.TaskDone {
		return
	}
	if vm := VMs.Get(tx, t.Object); vm != nil && vm.On() {
		off := *vm
		off.Power = api.PowerOff
		VMs.put(tx, off)
	}
}

// keepShutdownTimeout leaves the timeout of a deleted VM in its instance if one of its volumes outlives it. Otherwise the
// timeout applies only while the VM is in the trash.
func keepShutdownTimeout(tx *Tx, vm *api.VM) {
	have := Instances.Get(tx, vm.ID)
	if have == nil || have.Owner == "" || tx.ClusterVersion() < VersionGuestSettings {
		return
	}
	outlives := func(d api.Disk) bool {
		v := Volumes.Get(tx, api.Key(vm.Tenant, d.Volume))
		return v != nil && v.OwnerVM != vm.ID
	}
	mayRun := vm.On() || have.State != api.InstanceStopped
	if mayRun && slices.ContainsFunc(vm.Disks, outlives) {
		i := *have
		i.Shutdown = &api.ShutdownOptions{Grace: vm.OwnShutdownTimeout(have)}
		Instances.put(tx, i)
	}
}

// noteForcedStop marks the trash item of a VM whose guest did not shut down.
func noteForcedStop(tx *Tx, id string) {
	if have := first(Trash.By(tx, "of_id", id)); have != nil {
		item := *have
		item.ForceStopped = true
		Trash.put(tx, item)
	}
}

const failoverStopPrefix = "stop-"

// FailoverShutdownTask names the task that shuts a guest down for a graceful failover.
func FailoverShutdownTask(run *api.Failover, vm *api.VM) string {
	return fmt.Sprintf("%s%d-%s", failoverStopPrefix, run.Created, vm.ID)
}

// shutDown begins to stop a VM for a graceful failover.
func (a *advance) shutDown(vm *api.VM) *api.Error {
	if !a.run.Shutdown.Custom() || !vm.On() {
		pauseVM(a.tx, a.rep, vm)
		return nil
	}
	a.rep.Stopped = including(a.rep.Stopped, vm.ID)
	_, err := submitTask(a.tx, TaskSubmit{Name: FailoverShutdownTask(&a.run, vm), Verb: api.TaskShutdown, Kind: api.KindVM,
		Object: keyOf(&vm.Meta), Args: encodeArgs(a.run.Shutdown)})
	return err
}
