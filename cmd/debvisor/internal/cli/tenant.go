package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func tenants() *noun[api.Tenant] {
	n := nounOf[api.Tenant](api.KindTenant, "tenants")
	n.columns = slices.Concat([]column[api.Tenant]{nameColumn(n.head),
		{title: "PARENT", value: func(_ *app, t *api.Tenant) string { return dash(t.Parent) }},
		{title: "QUOTA", value: func(_ *app, t *api.Tenant) string { return quotaText(t.Quota) }},
		{title: "PRICE BOOK", wide: true, value: func(_ *app, t *api.Tenant) string { return dash(t.PriceBook) }},
		{title: "DNS DOMAINS", wide: true, value: func(_ *app, t *api.Tenant) string { return dash(strings.Join(t.DNSDomains, ",")) }},
		{title: "LICENSE REQUIRED", wide: true, value: func(_ *app, t *api.Tenant) string { return yesNo(t.LicenseRequired) }},
		{title: "SCAN GUESTS", wide: true, value: func(_ *app, t *api.Tenant) string { return yesNo(t.ScanGuests) }},
		{title: "DESCRIPTION", value: func(_ *app, t *api.Tenant) string { return dash(t.Description) }}}, metaColumns(n.head))
	return n
}

func tenantCommand(a *app) *cobra.Command {
	n := tenants()
	cmd := n.command(a, createTenantCommand(a), usageCommand(a), n.deleteCommand(a, ""), eraseCommand(a))
	cmd.Short = "Manage tenants and their quotas"
	return cmd
}

func createTenantCommand(a *app) *cobra.Command {
	var t api.Tenant
	return createCommand(a, &creation[api.Tenant, *api.Tenant]{
		kind: api.KindTenant, example: "  debvisor tenant create shop --description 'the web shop'",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&t.Description, "description", "", "description of the tenant")
			cmd.Flags().StringSliceVar(&t.DNSDomains, "dns-domains", nil, "domains at or below which the tenant may create DNS zones")
			cmd.Flags().StringVar(&t.Parent, "parent", "", "parent tenant, whose quota also applies to this one")
			cmd.Flags().BoolVar(&t.LicenseRequired, "license-required", false, "require a license to add VMs, volumes and features")
			cmd.Flags().StringVar(&t.PriceBook, "price-book", "", "price book of the tenant (default: the parent's prices)")
			cmd.Flags().BoolVar(&t.ScanGuests, "scan-guests", false, "scan the tenant's running VMs for vulnerabilities daily")
		},
		build: func(context.Context, *cobra.Command, *client.Client) (*api.Tenant, error) { return &t, nil },
	})
}

// quotaText is a quota in one line.
func quotaText(q *api.Quota) string {
	var parts []string
	for _, a := range (&api.Usage{}).Amounts(q) {
		if a.Bound != nil {
			parts = append(parts, strings.TrimSuffix(a.Name, "_bytes")+"="+a.Text(*a.Bound))
		}
	}
	return dash(strings.Join(parts, ","))
}

// costText is what a tenant costs, in a sentence.
func costText(u *api.TenantUsage) string {
	text := fmt.Sprintf("Cost: %s %s per hour, %s %s per 30 days", u.Cost.Hour, u.Cost.Currency, u.Cost.Month, u.Cost.Currency)
	if u.Cost.Tenant != u.Tenant {
		text += ", at the prices of tenant " + u.Cost.Tenant
	}
	return text + "."
}

func usageCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "usage NAME", Short: "Show a tenant's resource usage and quota",
		Long:    "Shows the combined usage of a tenant and its subtenants next to its quota. The\nquotas of its parent tenants also apply.",
		Example: "  debvisor tenant usage shop\n  debvisor tenant usage shop -o json",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(tenants()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			u, err := c.Usage(ctx, args[0])
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(u)
			}
			t := table{titles: []string{"RESOURCE", "OWN", "TOTAL", "QUOTA", "AVAILABLE"}}
			own := u.Own.Amounts(nil)
			for i, amount := range u.Total.Amounts(u.Quota) {
				bound, left := "-", "-"
				if amount.Bound != nil {
					bound, left = amount.Text(*amount.Bound), amount.Text(max(0, *amount.Bound-amount.Used))
				}
				t.rows = append(t.rows, []string{strings.TrimSuffix(amount.Name, "_bytes"), own[i].Text(own[i].Used), amount.Text(amount.Used), bound, left})
			}
			a.printf("%s", t.render(a.limit()))
			if u.Cost != nil {
				a.say(0, costText(u))
			}
			return nil
		}),
	}
}

func eraseCommand(a *app) *cobra.Command {
	var yes bool
	ch := change{}
	cmd := &cobra.Command{
		Use: "erase NAME", Short: "Delete a tenant and everything in it",
		Long: `Deletes a tenant with its VMs, volumes, images, networks, firewalls and secrets,
and the users and API keys that are limited to it. If any of them cannot be
deleted, nothing is. --plan lists the objects to delete.`,
		Example: "  debvisor tenant erase shop --plan\n  debvisor tenant erase shop",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(tenants()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			erase := func(o ...client.Option) error { return c.EraseTenant(ctx, args[0], o...) }
			if !yes && !ch.plan {
				var plan api.Plan
				if err := erase(client.AsPlan(&plan)); err != nil {
					return err
				}
				if err := a.showPlan(&plan); err != nil {
					return err
				}
				if ok, err := a.confirm("delete all of these objects?", true); err != nil || !ok {
					return err
				}
			}
			planned, err := ch.do(a, erase)
			if err != nil || planned {
				return err
			}
			return a.deleted(api.KindTenant, "", args[0], "tenant %s and all its objects deleted", clean(args[0]))
		}),
	}
	ch.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
