package cli

import (
	"context"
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
		var tenant *api.Tenant
		planned, err := ch.do(a, func(o ...client.Option) (err error) {
			tenant, err = send(ctx, c, args[0], o...)
			return err
		})
		if err != nil || planned {
			return err
		}
		if w.wait {
			if err := a.waitForPower(ctx, c, &w, tenant.Name); err != nil {
				return fmt.Errorf("tenant %s is %s, but %w", tenant.Name, done, err)
			}
		}
		return a.result(tenant, "tenant %s is %s", tenant.Name, done)
	})
	return cmd
}

// vmsBelow lists the VMs of a tenant and its subtenants.
func vmsBelow(ctx context.Context, c *client.Client, tenant string) (all []api.VM, err error) {
	others, err := client.Resource[api.Tenant](c, api.KindTenant).All(ctx, client.ListOptions{})
	if err != nil {
		return nil, err
	}
	for names := []string{tenant}; len(names) > 0; names = names[1:] {
		for _, t := range others.Items {
			if t.Parent == names[0] {
				names = append(names, t.Name)
			}
		}
		own, err := client.Resource[api.VM](c, api.KindVM).All(ctx, client.ListOptions{Tenant: names[0]})
		if err != nil {
			return nil, err
		}
		all = append(all, own.Items...)
	}
	return all, nil
}

// waitForPower waits until each VM of a tenant runs or is stopped, as its power says.
func (a *app) waitForPower(ctx context.Context, c *client.Client, w *waiting, tenant string) error {
	all, err := vmsBelow(ctx, c, tenant)
	if err != nil {
		return fmt.Errorf("its VMs cannot be listed: %w", err)
	}
	var timeout time.Duration
	for _, vm := range all {
		timeout = max(timeout, w.covering(&vm, api.ShutdownOptions{}).timeout)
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
