package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

// dnsHistoryPage is the largest page of the API. The server reads the history again for each page.
const dnsHistoryPage = 50_000

func revertDNSZoneCommand(a *app) *cobra.Command {
	var f dnsPlanFlags
	var to uint64
	cmd := &cobra.Command{
		Use: "revert NAME --to INDEX", Short: "Revert a zone and all its records to an earlier revision",
		Long: `Reverts a zone and all its stored records to an earlier revision (log index),
also if the zone was deleted. Records that were added later are deleted, and the
serial still increases. It shows the plan and, on a terminal, asks for
confirmation.`,
		Example: "  debvisor dns zone revert shop --to 1200 --plan\n  debvisor dns zone revert shop --to 1200",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(dnsZones()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if to == 0 {
			return usage(cmd, "--to is required")
		}
		p, err := planDNSRevert(ctx, a, c, args[0], client.ReadOptions{At: to})
		if err != nil {
			return err
		}
		return p.runAndReport(ctx, a, c, &f)
	})
	f.flags(cmd)
	cmd.Flags().Uint64Var(&to, "to", 0, `revision to revert to, as printed by import and delete, or from "debvisor audit list"`)
	return cmd
}

func planDNSRevert(ctx context.Context, a *app, c *client.Client, name string, then client.ReadOptions) (*dnsPlan, error) {
	z, err := getDNSZone(ctx, c, a.tenantName(), name, then)
	if err != nil {
		return nil, err
	}
	z.Meta = api.Meta{Tenant: z.Tenant, Name: z.Name, Labels: z.Labels}
	p := &dnsPlan{after: z}
	stored, err := a.dnsZone(ctx, c, z.Name)
	if err == nil {
		p.before = stored
		z.Modified = stored.Modified
	} else if api.CodeOf(err) != api.CodeNotFound {
		return nil, err
	}
	former, err := dnsRecordClient(c).All(ctx, client.ListOptions{ReadOptions: then, Tenant: z.Tenant, Limit: dnsHistoryPage})
	if err != nil {
		return nil, err
	}
	current, err := dnsRecordClient(c).All(ctx, client.ListOptions{Tenant: z.Tenant})
	if err != nil {
		return nil, err
	}
	p.records, err = zonefile.Revert(z.Name, current.Items, former.Items)
	return p, err
}

// noteDNSUndo prints the command that restores a zone as it was at an index.
func (a *app) noteDNSUndo(z *api.DNSZone, index uint64) {
	scope := ""
	if z.Tenant != api.DefaultTenant {
		scope += " --tenant " + z.Tenant
	}
	if a.region != "" {
		scope += " --region " + a.region
	}
	a.notef("to undo this, run: debvisor dns zone revert %s --to %d%s", clean(z.Name), index, clean(scope))
}
