package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/vm/vmdefaults"
)

func tenants() *noun[api.Tenant] {
	n := nounOf[api.Tenant](api.KindTenant, "tenants")
	n.columns = slices.Concat([]column[api.Tenant]{nameColumn(n.head),
		{title: "SUSPENDED", value: func(_ *app, t *api.Tenant) string { return yesNo(t.Suspension != nil) }},
		{title: "PARENT", value: func(_ *app, t *api.Tenant) string { return dash(t.Parent) }},
		{title: "QUOTA", value: func(_ *app, t *api.Tenant) string { return quotaText(t.Quota) }},
		{title: "DEFAULT POOL", wide: true, value: func(_ *app, t *api.Tenant) string { return dash(t.DefaultPool) }},
		{title: "PRICE BOOK", wide: true, value: func(_ *app, t *api.Tenant) string { return dash(t.PriceBook) }},
		{title: "DNS DOMAINS", wide: true, value: func(_ *app, t *api.Tenant) string { return dash(strings.Join(t.DNSDomains, ",")) }},
		{title: "LICENSE REQUIRED", wide: true, value: func(_ *app, t *api.Tenant) string { return yesNo(t.LicenseRequired) }},
		{title: "SCAN GUESTS", wide: true, value: func(_ *app, t *api.Tenant) string { return yesNo(t.ScanGuests) }},
		{title: "DESCRIPTION", value: func(_ *app, t *api.Tenant) string { return dash(t.Description) }}}, metaColumns(n.head))
	return n
}

func tenantCommand(a *app) *cobra.Command {
	n := tenants()
	cmd := n.command(a, createTenantCommand(a), usageCommand(a), suspendTenantCommand(a), resumeTenantCommand(a),
		n.deleteCommand(a, ""), eraseCommand(a))
	cmd.Short = "Manage tenants and their quotas"
	return cmd
}

func createTenantCommand(a *app) *cobra.Command {
	var t api.Tenant
	var setup vmdefaults.TenantSetup
	var quota map[string]string
	return createCommand(a, &creation[api.Tenant, *api.Tenant]{
		kind: api.KindTenant, example: "  debvisor tenant create shop --description 'the web shop'\n" +
			"  debvisor tenant create acme --quota cpus=8,memory=16GiB --subnet auto \\\n" +
			"    --default-pool fast --backup-store vault --user kim",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&t.Description, "description", "", "description of the tenant")
			cmd.Flags().StringSliceVar(&t.DNSDomains, "dns-domains", nil, "domains at or below which the tenant may create DNS zones")
			cmd.Flags().StringVar(&t.Parent, "parent", "", "parent tenant, whose quota also applies to this one")
			cmd.Flags().BoolVar(&t.LicenseRequired, "license-required", false, "require a license to add VMs, volumes and features")
			cmd.Flags().StringVar(&t.PriceBook, "price-book", "", "price book of the tenant (default: the parent's prices)")
			cmd.Flags().BoolVar(&t.ScanGuests, "scan-guests", false, "scan the tenant's running VMs for vulnerabilities daily")
			cmd.Flags().StringToStringVar(&quota, "quota", nil, "limits as `RESOURCE=N`, e.g. vms=5,memory=16GiB,disk=500GiB,pool.fast=50GiB")
			cmd.Flags().StringVar(&t.DefaultPool, "default-pool", "", "pool for its new VMs (default: the parent's or the cluster's)")
			cmd.Flags().StringVar(&setup.Subnet, "subnet", "", "create a default network with this subnet, or with a free one for auto")
			cmd.Flags().StringVar(&setup.Bridge, "bridge", "", "create a default network on this host bridge, instead of NAT")
			cmd.Flags().IntVar(&setup.VLAN, "vlan", 0, "VLAN ID of the default network; requires --bridge")
			cmd.Flags().StringVar(&setup.BackupStore, "backup-store", "", "back up all of the tenant's VMs to this store daily")
			cmd.Flags().StringVar(&setup.User, "user", "", "create a user with this name who is limited to the tenant")
			cmd.Flags().StringVar(&setup.Role, "role", "", "role of the user that --user creates (default: developer)")
		},
		build: func(_ context.Context, cmd *cobra.Command, _ *client.Client) (_ *api.Tenant, err error) {
			t.Quota, err = parseQuota(cmd, quota)
			return &t, err
		},
		put: func(ctx context.Context, c *client.Client, t *api.Tenant, o ...client.Option) (created *api.Tenant, err error) {
			if cmp.Or(setup.Subnet, setup.Bridge, setup.BackupStore, setup.User, setup.Role) == "" && setup.VLAN == 0 {
				return client.Resource[api.Tenant](c, api.KindTenant).Put(ctx, t, o...)
			}
			setup.Tenant = *t
			_, err = c.Call(ctx, http.MethodPost, vmdefaults.SetupPath, nil, setup, &created, o...)
			return created, err
		},
		then: func(_ context.Context, _ *client.Client, created *api.Tenant) (any, error) {
			if setup.User != "" && !a.structured() {
				a.notef("to let its user sign in, run: debvisor user password %s", clean(setup.User))
			}
			return created, nil
		},
	})
}

// parseQuota reads the pairs that quotaText writes; nil for none.
func parseQuota(cmd *cobra.Command, pairs map[string]string) (*api.Quota, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	var q api.Quota
	bounds := map[string]**int64{"vms": &q.VMs, "cpus": &q.CPUs, "memory": &q.MemoryBytes, "disk": &q.DiskBytes, "volumes": &q.Volumes,
		"snapshots": &q.Snapshots, "keys": &q.Keys, "addresses": &q.Addresses, "dns_records": &q.DNSRecords,
		"job_runs_per_day": &q.JobRunsPerDay, "backups": &q.Backups, "backup_data": &q.BackupDataBytes}
	for _, name := range slices.Sorted(maps.Keys(pairs)) {
		text := pairs[name]
		n, err := strconv.ParseInt(text, 10, 64)
		pool, ofPool := strings.CutPrefix(name, "pool.")
		if ofPool || name == "memory" || name == "disk" || name == "backup_data" {
			n, err = sizeFlag("quota", text)
		}
		if ofPool && err == nil && text != "" {
			q.Pools = append(q.Pools, api.PoolQuota{Name: pool, DiskBytes: n})
			continue
		}
		if err != nil || text == "" || bounds[name] == nil {
			return nil, usage(cmd, "invalid --quota %q: expected a number or a size for pool.NAME or one of %s", name+"="+text,
				strings.Join(slices.Sorted(maps.Keys(bounds)), ", "))
		}
		*bounds[name] = &n
	}
	return &q, nil
}

// quotaText is a quota in one line.
func quotaText(q *api.Quota) string {
	var parts []string
	for _, a := range (&api.Usage{}).Amounts(q) {
		if a.Bound != nil {
			parts = append(parts, strings.TrimSuffix(a.Name, "_bytes")+"="+a.Text(*a.Bound))
		}
	}
	for _, pool := range cmp.Or(q, &api.Quota{}).Pools {
		parts = append(parts, "pool."+pool.Name+"="+api.FormatSize(pool.DiskBytes))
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
			a.showUsage(u)
			return nil
		}),
	}
}

func (a *app) showUsage(u *api.TenantUsage) {
	t := table{titles: []string{"RESOURCE", "OWN", "TOTAL", "QUOTA", "AVAILABLE"}}
	owns := u.Own.Amounts(nil)
	for i, amount := range u.Amounts() {
		own, bound, left := "-", "-", "-"
		if i < len(owns) {
			own = amount.Text(owns[i].Used)
		}
		if amount.Bound != nil {
			bound, left = amount.Text(*amount.Bound), amount.Text(max(0, *amount.Bound-amount.Used))
		}
		t.rows = append(t.rows, []string{strings.TrimSuffix(amount.Name, "_bytes"), own, amount.Text(amount.Used), bound, left})
	}
	a.printf("%s", t.render(a.limit()))
	if d := u.Disk; d.Total() > d.VolumeBytes {
		a.say(0, fmt.Sprintf("Disk: %s of volumes, %s of images, %s of snapshots and %s in the trash.", api.FormatSize(d.VolumeBytes),
			api.FormatSize(d.ImageBytes), api.FormatSize(d.SnapshotBytes), api.FormatSize(d.TrashBytes)))
	}
	if c := u.Ceiling; c != nil && c.IOLimits != (api.IOLimits{}) {
		a.say(0, "Ceiling of each disk: "+limitText(c.IOLimits)+".")
	}
	if rate := u.Ceiling.Of(api.RateNetwork); rate > 0 {
		a.say(0, "Ceiling of each network interface: "+api.FormatSize(rate)+"/s.")
	}
	if u.Cost != nil {
		a.say(0, costText(u))
	}
	if s := u.Suspension; s != nil {
		a.say(0, "Suspended since "+slotText(s.Since)+": "+clean(cmp.Or(s.Reason, "no reason was given")))
	}
}

func eraseCommand(a *app) *cobra.Command {
	var yes bool
	ch := change{}
	cmd := &cobra.Command{
		Use: "erase NAME", Short: "Delete a tenant and everything in it",
		Long: `Deletes a tenant with its VMs, volumes, images, networks, firewalls, secrets,
backups and trash, and the users and API keys that are limited to it. If any of
them cannot be deleted, e.g. a kept or locked backup, nothing is. --plan lists
the objects to delete.`,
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
				if ok, err := a.consent("delete all of these objects?"); err != nil || !ok {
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
