package peerlease

import (
	"bytes"
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	waitsCode       = "node_unmanaged"
	untilAgent      = "its agent is back"
	untilAgentOrEnd = untilAgent + " or the node has failed over"
)

// noteWaiting warns of each change that is stored at once, but that only the agent of an unmanaged node can apply.
func noteWaiting(plan *service.Plan) {
	for _, change := range plan.Changes {
		switch {
		case change.Kind == api.KindVM:
			was := fsm.VMs.Get(plan.Before, change.Key)
			if was != nil && settingsDiffer(was, service.VMIn(plan.After, was)) {
				noteWaitingVM(plan, change.Key)
			}
		case change.Kind == api.KindTask && len(change.Before) == 0:
			noteWaitingTask(plan, fsm.Tasks.Get(plan.After, change.Key))
		}
	}
}

// settingsDiffer ignores names, labels and descriptions, which need no agent. is may be nil.
func settingsDiffer(was, is *api.VM) bool {
	if is == nil {
		return true
	}
	relabeled := *was
	relabeled.Meta = is.Meta
	relabeled.Description = is.Description
	before, _ := json.Marshal(&relabeled) // both are stored rows
	after, _ := json.Marshal(is)
	return !bytes.Equal(before, after)
}

func noteWaitingTask(plan *service.Plan, task *api.Task) {
	switch {
	case task == nil:
	case task.Kind == api.KindVM:
		noteWaitingVM(plan, task.Object)
	case task.Kind == api.KindVolume:
		for vm := range fsm.VMs.By(plan.Before, "volume", task.Object) {
			noteWaitingVM(plan, api.Key(vm.Tenant, vm.Name))
		}
	case task.Verb == api.TaskDrain && isUnmanaged(plan.After, task.Object):
		note := plannote.Warning(waitsCode, "node %s is unmanaged, so the drain waits until %s", task.Object, untilAgentOrEnd)
		plan.Add(note.On(api.KindNode, task.Object))
	}
}

func noteWaitingVM(plan *service.Plan, key string) {
	vm := fsm.VMs.Get(plan.Before, key)
	if vm == nil {
		return
	}
	i := fsm.Instances.Get(plan.Before, vm.ID)
	if i == nil || !isUnmanaged(plan.After, i.Owner) {
		return
	}
	until := untilAgentOrEnd
	if i.Guard == "" { // a failover leaves it where it is
		until = untilAgent
	}
	if i.State == api.InstanceRunning {
		until += "; the guest keeps running until then"
	}
	note := plannote.Warning(waitsCode, "node %s is unmanaged, so the change to vm %s waits until %s", i.Owner, key, until)
	plan.Add(note.On(api.KindVM, key))
}

func isUnmanaged(view *fsm.View, name string) bool {
	node := fsm.Nodes.Get(view, name)
	return node != nil && node.Unmanaged()
}
