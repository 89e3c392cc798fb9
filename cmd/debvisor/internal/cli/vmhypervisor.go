package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func vmHypervisorText(r *vmRow) string {
	if r.HypervisorType() == api.HypervisorXen {
		return api.HypervisorXen + " " + cmp.Or(r.XenMode, api.XenHVM)
	}
	return r.HypervisorType()
}

// changeHypervisor drops the mode that belongs to the former hypervisor.
func changeHypervisor(vm *api.VM, hypervisor string) {
	if !strings.EqualFold(hypervisor, vm.HypervisorType()) {
		vm.XenMode = ""
	}
	vm.Hypervisor = hypervisor
}

// awaitRelocation waits for the migration that a change of the hypervisor has started, if any.
func (a *app) awaitRelocation(ctx context.Context, c *client.Client, w *waiting, vm *api.VM) error {
	if w.limited { // otherwise, copying large disks may take its time
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	task, err := a.waitTask(ctx, c, vm.RelocationTask())
	if code := api.CodeOf(err); err == nil || task == nil && (code == api.CodeNotFound || code == api.CodeForbidden) {
		return nil
	}
	return fmt.Errorf("the hypervisor of vm %s was changed, but the VM has not moved: %w", vm.Name, err)
}
