package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func suspendTenantCommand(a *app) *cobra.Command {
	var args api.SuspendArgs
	cmd := switchingTenant(a, "suspended", &cobra.Command{
		Use: "suspend NAME", Short: "Shut down a tenant's VMs and lock out its users",
		Long: `Shuts down the VMs of a tenant and its subtenants, and stops their jobs. A guest
is force stopped after its timeout. Its users can still sign in, and read the
reason and their costs. Nothing starts the VMs, and no backup, snapshot or item
in the trash expires, until "debvisor tenant resume".`,
		Example: "  debvisor tenant suspend acme --reason 'invoice 1042 is overdue'",
	}, func(ctx context.Context, c *client.Client, name string, o ...client.Option) (*api.Tenant, error) {
		return c.SuspendTenant(ctx, name, args, o...)
	})
	cmd.Flags().StringVar(&args.Reason, "reason", "", "text that the tenant's users see")
	return cmd
}

func resumeTenantCommand(a *app) *cobra.Command {
	return switchingTenant(a, "resumed", &cobra.Command{
		Use: "resume NAME", Short: "End a tenant's suspension, and start the VMs that ran before",
		Example: "  debvisor tenant resume acme",
	}, func(ctx context.Context, c *client.Client, name string, o ...client.Option) (*api.Tenant, error) {
		return c.ResumeTenant(ctx, name, o...)
	})
}

type tenantRequest func(ctx context.Context, c *client.Client, name string, o ...client.Option) (*api.Tenant, error)

// switchingTenant completes a command that changes the power of a tenant's VMs, and waits for them.
func switchingTenant(a *app, done string, cmd *cobra.Command, send tenantRequest) *cobra.Command {
	var ch change
	var w waiting
	ch.flags(cmd)
	w.flags(cmd)
	cmd.Args, cmd.ValidArgsFunction = exactly("NAME"), a.completeArgs(tenants())
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		var plan api.Plan
		if _, err := send(ctx, c, args[0], client.AsPlan(&plan)); err != nil {
			return err
		}
		var tenant *api.Tenant
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			tenant, err = send(ctx, c, args[0], o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		if w.wait {
			if err := a.waitForPower(ctx, c, &w, plan.Changes); err != nil {
				return fmt.Errorf("tenant %s is %s, but %w", tenant.Name, done, err)
			}
		}
		return a.result(tenant, "tenant %s is %s", tenant.Name, done)
	})
	return cmd
}

// waitForPower waits until each changed VM runs or is stopped, as its power says.
func (a *app) waitForPower(ctx context.Context, c *client.Client, w *waiting, changes []api.Change) error {
	var all []*api.VM
	var timeout time.Duration
	for _, change := range changes {
		var vm api.VM
		if change.Kind == api.KindVM && json.Unmarshal(change.After, &vm) == nil {
			all = append(all, &vm)
			timeout = max(timeout, w.covering(&vm, api.ShutdownOptions{}).timeout)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, vm := range all {
		state := api.InstanceStopped
		if vm.On() {
			state = api.InstanceRunning
		}
		if _, err := a.waitVM(ctx, c, vm.Tenant, vm.Name, state); err != nil {
			return fmt.Errorf("vm %s is not %s yet: %w", vm.Name, state, err)
		}
	}
	return nil
}
