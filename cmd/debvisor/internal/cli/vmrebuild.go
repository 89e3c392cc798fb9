package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

type vmRebuild struct {
	change
	waiting
	args api.RebuildArgs
	size string
	yes  bool
}

func rebuildVMCommand(a *app) *cobra.Command {
	var r vmRebuild
	cmd := &cobra.Command{
		Use: "rebuild NAME --image IMAGE", Short: "Replace a VM's boot disk with a new one from an image",
		Long: `Replaces the boot disk, and runs the first boot again. The VM keeps its name,
addresses, forwards, firewalls, other disks and backup policies. A running guest
is shut down, and force stopped after its timeout.

The former disk goes to the trash, and "debvisor revert" puts it back once the
VM is stopped.`,
		Example: "  debvisor vm rebuild web --image debian-13",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error { return r.run(ctx, a, c, args[0]) }),
	}
	r.change.flags(cmd)
	r.waiting.flags(cmd)
	cmd.Flags().StringVar(&r.args.Image, "image", "", "image of the new boot disk")
	cmd.Flags().StringVar(&r.size, "disk", "", "size of the new disk, e.g. 20GiB (default: that of the former one)")
	cmd.Flags().BoolVarP(&r.yes, "yes", "y", false, "do not ask for confirmation")
	_ = cmd.MarkFlagRequired("image")
	_ = cmd.RegisterFlagCompletionFunc("image", a.completeNames(images()))
	return cmd
}

func (r *vmRebuild) run(ctx context.Context, a *app, c *client.Client, name string) (err error) {
	r.args.SizeBytes, err = sizeFlag("disk", r.size)
	if err != nil {
		return err
	}
	former, _, err := client.Resource[api.VM](c, api.KindVM).Get(ctx, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return err
	}
	var vm *api.VM
	rebuild := func(o ...client.Option) (err error) {
		vm, err = c.RebuildVM(ctx, former.Tenant, name, r.args, o...)
		return err
	}
	if a.asking && !r.plan && !r.yes {
		var plan api.Plan
		if err := rebuild(client.AsPlan(&plan)); err != nil {
			return err
		}
		if ok, err := a.confirmNotes(&plan, "replace the boot disk of vm "+clean(name)+"?"); err != nil || !ok {
			return err
		}
	}
	planned, err := r.do(a, rebuild)
	if err != nil || planned {
		return err
	}
	a.notef("to put the former disk back, stop the VM and run: %s", cmdline.New("revert vm/%s --to %d", name, former.Modified).For(former))
	if !vm.On() || !r.wait {
		return a.result(vm, "vm %s has a new boot disk from image %s", name, r.args.Image)
	}
	ctx, cancel := context.WithTimeout(ctx, r.covering(former, api.ShutdownOptions{}).timeout)
	defer cancel()
	row, err := a.waitVM(ctx, c, vm.Tenant, name, api.InstanceRunning)
	if err != nil {
		return fmt.Errorf("vm %s is rebuilt, but not running yet: %w", name, err)
	}
	return a.result(vm, "vm %s is rebuilt and running%s", name, onNode(row)+simulatedNote(row))
}
