package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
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

// awaitHypervisor waits until an edited VM is on a node with its hypervisor, which was former before the edit.
func (a *app) awaitHypervisor(ctx context.Context, c *client.Client, w *waiting, vm *api.VM, former string) error {
	if w.limited { // otherwise, copying large disks may take its time
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	if vm.HypervisorType() != former || vm.On() {
		return a.awaitRelocation(ctx, c, vm)
	}
	row, err := getVM(ctx, c, vm.Tenant, vm.Name, client.ReadOptions{})
	if err == nil && row.Instance != nil && row.Instance.Stranded() {
		return notThere(vm.Name, vm.Tenant, row, row.reason())
	}
	return err
}

// awaitAppliedHypervisor waits for the move of a stopped VM whose hypervisor a file has changed.
func (a *app) awaitAppliedHypervisor(ctx context.Context, c *client.Client, d spec.Difference) error {
	before, existed := d.Before.(*api.VM)
	after, exists := d.After.(*api.VM)
	if !existed || !exists || after.On() || before.HypervisorType() == after.HypervisorType() {
		return nil
	}
	vm, _, err := client.Resource[api.VM](c, api.KindVM).Get(ctx, after.Tenant, after.Name, client.ReadOptions{})
	if err != nil {
		return err
	}
	return a.awaitRelocation(ctx, c, vm)
}

// awaitRelocation waits for the migration that this revision of the VM has started, if any.
func (a *app) awaitRelocation(ctx context.Context, c *client.Client, vm *api.VM) error {
	task, err := a.waitTask(ctx, c, vm.RelocationTask())
	if code := api.CodeOf(err); err == nil || task == nil && (code == api.CodeNotFound || code == api.CodeForbidden) {
		return nil
	}
	failure := *api.AsError(err)
	if task != nil && task.Ended() {
		failure.Next = "fix the cause, then run: debvisor vm migrate " + vm.Name + " --copy-storage"
	}
	return fmt.Errorf("the hypervisor of vm %s was changed, but the VM has not moved: %w", vm.Name, &failure)
}
