package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteGuests says how the guests of a plan are stopped, and which get other hardware.
func noteGuests(plan *service.Plan) {
	byTask := map[string]bool{}
	for _, c := range plan.Changes {
		if c.Kind != api.KindTask || len(c.Before) > 0 {
			continue
		}
		if t := fsm.Tasks.Get(plan.After, c.Key); t != nil {
			if options, stops := fsm.ShutdownOf(plan.After, t); stops {
				byTask[t.Object] = true
				noteStop(plan, fsm.VMs.Get(plan.Before, t.Object), options)
			}
		}
	}
	for _, c := range plan.Changes {
		was := fsm.VMs.Get(plan.Before, c.Key)
		if c.Kind != api.KindVM || was == nil {
			continue
		}
		deleted := true
		for vm := range fsm.VMs.By(plan.After, "id_of", was.ID) { // it may have been renamed
			deleted = false
			noteHardware(plan, was, vm)
			noteCloudInit(plan, was, vm)
			if was.On() && !vm.On() && !byTask[c.Key] {
				noteStop(plan, vm, api.ShutdownOptions{NoForce: new(!fsm.ForcedOff(plan.After, vm))})
			}
		}
		if deleted {
			noteDeletion(plan, was)
		}
	}
}

func noteStop(plan *service.Plan, vm *api.VM, options api.ShutdownOptions) {
	if vm == nil {
		return
	}
	if i := fsm.Instances.Get(plan.Before, vm.ID); i.Executing() {
		plan.Add(plannote.Info(plannote.GuestShutdown, "%s", options.Describe(vm, i)).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
}

func noteDeletion(plan *service.Plan, vm *api.VM) {
	i := fsm.Instances.Get(plan.After, vm.ID)
	switch {
	case !i.Executing():
	case i.Shutdown != nil || fsm.TrashOf(plan.After, api.KindVM, vm.Tenant, vm.ID) != nil:
		noteStop(plan, vm, api.ShutdownOptions{}.Forcing())
	default:
		plan.Add(plannote.Info(plannote.GuestShutdown, "%s", vm.DescribePurge()).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
}

func noteHardware(plan *service.Plan, was, vm *api.VM) {
	i := fsm.Instances.Get(plan.Before, vm.ID)
	from := was.NextHardwareVersion(i)
	to := vm.NextHardwareVersion(i)
	if from != to {
		plan.Add(plannote.Info(plannote.GuestHardware,
			"vm %s changes from hardware version %d to %d at its next start; the guest then sees a changed CPU and devices", vm.Name,
			from, to).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
	}
}
