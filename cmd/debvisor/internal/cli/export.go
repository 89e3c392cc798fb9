package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
)

func exportConfigCommand(a *app) *cobra.Command {
	return a.outForOutput(&cobra.Command{
		Use: "export", Short: "Write the configuration of the cluster or a tenant as HCL",
		Long: `Writes every object that a file can declare and that you may read. With
--tenant, it writes only that tenant, with its objects, users and roles. The
file plans no change in this cluster, and creates the same objects in another.

It has no disk contents, API keys, passwords or values of secrets. It does have
the cloud-init settings of VMs, so keep it private.`,
		Example: "  debvisor export --out cluster.hcl\n  debvisor export --tenant acme",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			text, err := c.Export(ctx, a.tenant)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(map[string]string{"text": text})
			}
			a.printf("%s", text)
			return nil
		}),
	})
}
