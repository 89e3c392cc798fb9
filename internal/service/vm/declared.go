package vm

import (
	"bytes"
	"encoding/json"
	"maps"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteDeclared warns of each edit of a VM that files declare. The clients that apply those files omit the note.
func noteDeclared(plan *service.Plan) {
	for _, c := range plan.Changes {
		if c.Kind != api.KindVM {
			continue
		}
		was, vm := fsm.VMs.Get(plan.Before, c.Key), fsm.VMs.Get(plan.After, c.Key)
		if was == nil || vm == nil {
			continue
		}
		set := vm.Labels[api.ManagedLabel]
		if set == "" || set != was.Labels[api.ManagedLabel] || !edited(*was, *vm) {
			continue
		}
		result := "reverts this"
		if old, boot := was.BootDisk(), vm.BootDisk(); old != nil && boot != nil && old.Name == boot.Name && old.Image != boot.Image {
			result = "fails"
		}
		plan.Add(plannote.Warning(plannote.DeclaredInFiles,
			"the files of set %s declare vm %s: change them too, or the next apply %s", set, vm.Name, result).On(c.Kind, c.Key))
	}
}

// edited ignores the power, because a start often returns a VM to what its files say.
func edited(was, vm api.VM) bool {
	relabeled := !maps.Equal(was.Labels, vm.Labels)
	was.Meta = vm.Meta
	was.Power = vm.Power
	before, _ := json.Marshal(was) // rows always encode
	after, _ := json.Marshal(vm)
	return relabeled || !bytes.Equal(before, after)
}
