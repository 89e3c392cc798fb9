package cli

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func unassignedBackupsCommand(a *app) *cobra.Command {
	return &cobra.Command{Use: "unassigned NAME", Short: "List the backups in a store that belong to no tenant",
		Long: `Lists the backups that another cluster or an erased tenant wrote, grouped by
their former tenant. Only cluster administrators see them, and no retention
deletes them. To restore one, assign it first.`,
		Example: "  debvisor backup-store unassigned vault", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(backupStores()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			list, err := c.UnassignedBackups(ctx, args[0])
			if err != nil {
				return err
			}
			if len(list.Groups) == 0 {
				return a.result(list, "backup store %s has no unassigned backups", clean(args[0]))
			}
			t := table{titles: []string{"FORMER TENANT", "ID", "BACKUPS", "NEWEST", "VMS"}, keep: []bool{true, true, true, true}, wrap: true}
			for _, g := range list.Groups {
				t.rows = append(t.rows, []string{g.Tenant, dash(g.TenantID), strconv.Itoa(g.Backups), timeOrNone(g.Newest), g.VMText()})
			}
			return a.printTable(list, t)
		})}
}

func assignBackupsCommand(a *app) *cobra.Command {
	var f taskFlags
	var in api.AssignBackupsArgs
	var yes bool
	cmd := &cobra.Command{Use: "assign NAME", Short: "Give the unassigned backups in a store to tenants",
		Long: `Gives a tenant the backups of a former tenant, and the secrets that their VMs
use. Without --to, they go to the tenant with the former name, which is created
if necessary. Check first that an existing tenant with that name is the same
customer.`,
		Example: "  debvisor backup-store assign vault --all\n  debvisor backup-store assign vault --from acme --to acme-archive",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(backupStores())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if in.All && in != (api.AssignBackupsArgs{All: true}) {
			return usage(cmd, "--all cannot be combined with --from, --from-id, --to or --vm")
		}
		if !in.All && in.From == "" {
			return usage(cmd, "--from or --all is required")
		}
		if !f.plan && !yes {
			var plan api.Plan
			if _, err := c.AssignBackups(ctx, args[0], in, client.AsPlan(&plan)); err != nil {
				return err
			}
			a.reportPlan(&plan)
			if ok, err := a.consent("assign these backups and their secrets? This cannot be undone."); err != nil || !ok {
				return err
			}
		}
		return f.run(ctx, a, c, "backups in store "+clean(args[0])+" are assigned", func(o ...client.Option) (*api.Action, error) {
			return c.AssignBackups(ctx, args[0], in, o...)
		})
	})
	f.flags(cmd)
	cmd.Flags().BoolVar(&in.All, "all", false, "give each backup to the tenant with the name of its former one")
	cmd.Flags().StringVar(&in.From, "from", "", "name of the former tenant whose backups are assigned")
	cmd.Flags().StringVar(&in.FromID, "from-id", "", "ID of the former tenant, if several had that name")
	cmd.Flags().StringVar(&in.To, "to", "", "existing tenant that gets the backups (default: the former name)")
	cmd.Flags().StringVar(&in.VM, "vm", "", "assign only the backups of the VM with this name")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
