package copies

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/copies/inventory"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{api.KindVM: judgeVMs, api.KindVolume: judgeVolumes, api.KindBackup: judgeBackups},
		Advise:     adviseNode,
		Losses:     []service.LossRule{{Concerns: mayEndSnapshots, Find: losses}},
		PlanNotes:  planNotes,
		Safeguards: safeguards,
		Routes:     routes(),
	}
}

func keyOf(vm *api.VM) string { return api.Key(vm.Tenant, vm.Name) }

// Visible returns the copies that the caller may read. Each names its VM, so the caller must be allowed to read that too.
func Visible(c service.Caller, copies []*inventory.Copy) []*inventory.Copy {
	return slices.DeleteFunc(slices.Clone(copies), func(one *inventory.Copy) bool {
		hiddenVM := one.VM != "" && !c.Decide(authz.Read, api.KindVM, one.Owner).Allowed
		return hiddenVM || !c.Decide(authz.Read, one.ObjectKind, one.Object).Allowed
	})
}

// command is a command line about a VM. options start with a space.
func command(verb string, vm *api.VM, options string) cmdline.Command {
	return cmdline.New(verb+" %s"+options, vm.Name).For(vm)
}

func diskNames(disks []*inventory.Copy) (names []string) {
	for _, d := range disks {
		names = append(names, d.Name())
	}
	return names
}

// disksText names disks in a sentence.
func disksText(names []string) string {
	if len(names) == 1 {
		return "disk " + names[0]
	}
	return "disks " + service.FirstOf(names)
}
