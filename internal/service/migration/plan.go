package migration

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{PlanNotes: planNotes}
}

// planNotes notes long copies, and warns of guests that cannot run while their memory is copied.
func planNotes(c service.Caller, plan *service.Plan) error {
	noteDurations(c, plan)
	targets := plan.Targets()
	var names, keys []string
	for _, key := range slices.Sorted(maps.Keys(targets)) {
		vm := fsm.VMs.Get(plan.Before, key)
		if vm != nil && pauses(plan.After, vm, targets[key]) && c.Sees(api.KindVM, key) {
			names = append(names, vm.Name)
			keys = append(keys, key)
		}
	}
	if len(names) > 0 {
		plan.Add(plannote.Warning("migration_pause",
			"vm %s: paused until all memory is copied, because live migration needs KVM or QEMU 9.0", service.FirstOf(names)).
			On(api.KindVM, keys...))
	}
	return nil
}

func pauses(view *fsm.View, vm *api.VM, target string) bool {
	instance := fsm.Instances.Get(view, vm.ID)
	if instance == nil || instance.State != api.InstanceRunning || instance.Owner == target {
		return false
	}
	node := fsm.Nodes.Get(view, instance.Owner)
	if node == nil {
		return false
	}
	_, version, _ := strings.Cut(node.Hypervisor.Version, "QEMU ")
	var major uint64
	_, err := fmt.Sscanf(version, "%d.", &major)
	return err == nil && converge.MustPause(instance.Acceleration == "tcg", major)
}
