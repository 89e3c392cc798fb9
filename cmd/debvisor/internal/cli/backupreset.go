package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func resetStoreCommand(a *app) *cobra.Command {
	var f taskFlags
	var yes bool
	cmd := &cobra.Command{Use: "reset NAME", Short: "Replace a store whose data is lost by an empty one",
		Long: `Creates an empty store at the location of an unavailable one, e.g. after its NAS
was replaced. The store keeps its settings, recovery keys and policies, and the
cluster forgets its backups. No data is deleted. If the share is only not
mounted, mount it instead.`,
		Example: "  debvisor backup-store reset vault", Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(backupStores())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		name := args[0]
		reset := func(o ...client.Option) error {
			_, err := c.ResetBackupStore(ctx, name, o...)
			return err
		}
		if !f.plan && !yes {
			f.warn(a, reset)
			confirmed, err := a.consent("forget all backups in store " + clean(name) + "?")
			if err != nil {
				return err
			}
			if !confirmed {
				return errNotConfirmed()
			}
		}
		if planned, err := f.do(a, reset); err != nil || planned {
			return err
		}
		if !f.wait {
			return a.result(api.Meta{Name: name}, "backup store %s is being created", clean(name))
		}
		row, err := a.waitStore(ctx, c, &f, name, "")
		if err != nil {
			return err
		}
		a.warnOfLocation(row)
		return a.result(row, "backup store %s is ready and empty; its recovery key is unchanged", clean(name))
	})
	f.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
