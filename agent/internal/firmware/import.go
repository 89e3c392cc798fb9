package firmware

import (
	"context"
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Import stores the state of a VM whose volume this node is importing. The node that first starts the VM loads it.
func (k *Keeper) Import(ctx context.Context, vm *api.VM, volumeID string, parts map[string][]byte) error {
	if !k.active(k.View()) {
		return api.Errorf(api.CodeConflict, "node %s cannot store UEFI variables and TPM state", k.Node)
	}
	in := fsm.FirmwareSave{VM: vm.ID, Node: k.Node, Volume: volumeID, Cloned: true, Revision: k.copyOf(vm).Modified}
	for _, part := range slices.Sorted(maps.Keys(parts)) {
		chunks, err := k.seal(ctx, vm, part, parts[part])
		if err != nil {
			return err
		}
		in.Part = part
		in.Chunks = chunks
		out, err := k.Propose(ctx, fsm.SaveFirmware.Entry(in))
		if err != nil {
			return err
		}
		in.Revision = out.Index
	}
	return nil
}
