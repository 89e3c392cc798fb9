package agent

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// checkReleased returns CodeUnavailable while a guest of this node still has one of the volumes, although its VM was deleted or
// no longer lists it. The cluster lets another VM attach such a volume, and not every hypervisor locks its disks.
// The guest of the VM with the ID own does not count.
func checkReleased(ctx context.Context, a *Agent, own string, volumes ...string) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	view := a.view()
	for _, volume := range volumes {
		for _, id := range a.records.users(volume) {
			one, _ := a.records.find(id)
			if id == own || listsVolume(view, id, volume) || slices.Contains(one.Reads, volume) && onlyReads(view, own, volume) {
				continue
			}
			if err := a.domains.fresh(ctx); err != nil {
				return err
			}
			d, here, err := a.domains.find(id)
			if err != nil {
				return err
			}
			if here && executing(d) {
				return api.Errorf(api.CodeUnavailable, "a volume is in use until the guest %s releases it or stops", d.Name)
			}
		}
	}
	return nil
}

func listsVolume(view *fsm.View, vmID, volume string) bool {
	vm := vmByID(view, vmID)
	return vm != nil && slices.Contains(volumeIDs(view, vm), volume)
}

func onlyReads(view *fsm.View, vmID, volume string) bool {
	vm := vmByID(view, vmID)
	return vm != nil && slices.Contains(readOnly(view, vm), volume)
}
