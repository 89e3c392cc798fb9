package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// VMPause is the body of instance.pause and instance.resume.
type VMPause struct {
	VM string `json:"vm"` // key
}

// PauseInstance asks the VM's node to pause the running guest. The request lasts until a resume or a start, or until
// this run of the guest ends.
var PauseInstance = transition("instance.pause", Instances, func(tx *Tx, in VMPause) (*api.Instance, *api.Error) {
	vm, have, err := activeInstance(tx, in.VM)
	if err != nil || have.Pause != nil {
		return have, err
	}
	for t := range Tasks.By(tx, "object", api.KindVM+"/"+in.VM) {
		if !t.Ended() && slices.Contains([]string{api.TaskMigrate, api.TaskRestart, api.TaskShutdown, api.TaskSnapshotRevert}, t.Verb) {
			return nil, vmConflict(vm, "cannot be paused during task %s (%s)", t.Name, t.Verb).Do("wait for the task, or cancel it")
		}
	}
	i := *have
	i.Pause, i.Resuming = &api.Pause{By: tx.By, At: tx.Time}, false
	return Instances.put(tx, i), nil
}).forUsers().from(2)

// ResumeInstance ends a user's pause, or one that was made outside debvisor. The node decides whether the guest may run.
var ResumeInstance = transition("instance.resume", Instances, func(tx *Tx, in VMPause) (*api.Instance, *api.Error) {
	_, have, err := activeInstance(tx, in.VM)
	if err != nil || have.Pause == nil && have.State != api.InstancePaused {
		return have, err
	}
	return resumeInstance(tx, *have), nil
}).forUsers().from(2)

func resumeInstance(tx *Tx, i api.Instance) *api.Instance {
	i.Pause, i.Resuming = nil, i.State == api.InstancePaused
	return Instances.put(tx, i)
}

// activeInstance returns a VM whose guest is running or paused, and is not migrating.
func activeInstance(tx *Tx, key string) (*api.VM, *api.Instance, *api.Error) {
	vm := VMs.Get(tx, key)
	if vm == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	i := Instances.Get(tx, vm.ID)
	switch {
	case !vm.On() || i != nil && i.State == api.InstanceStopped:
		return nil, nil, vmConflict(vm, "is stopped").Do("start it: debvisor vm start %s", vm.Name)
	case i == nil || i.State != api.InstanceRunning && i.State != api.InstancePaused:
		return nil, nil, vmConflict(vm, "is not running").Do("see why: debvisor why vm/%s", vm.Name)
	case i.Migration != nil:
		return nil, nil, vmConflict(vm, "is migrating to %s", i.Migration.To).Do("wait for task %s, or cancel it", i.Migration.Task)
	}
	return vm, i, nil
}

// settlePause ends the requests that a node's report has made obsolete.
func settlePause(before, after *api.Instance) {
	sameRun := after.StartedAt.Equal(before.StartedAt)
	if !sameRun || after.State != api.InstanceRunning && after.State != api.InstancePaused {
		after.Pause = nil
	}
	after.Resuming = after.Resuming && sameRun && after.State == api.InstancePaused
}
