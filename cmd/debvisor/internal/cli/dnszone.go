package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

const dnsZoneSettings = `
domain domain of the zone, e.g. shop.example.com or 2.0.192.in-addr.arpa; cannot be changed
nameservers host names for the NS records (default: those of the hosted parent zone, or else localhost)
ttl TTL of records that set none, e.g. 300 or 1h (default 5m)
nameserver_ttl TTL of the NS records (default: the zone's TTL)
networks networks whose VMs and forwards get records automatically
forwards give every forward with a floating address a record
guest_cidrs also publish the addresses within these networks that guest agents report
dnssec sign the zone; "debvisor dns zone ds" shows the next step
notify secondaries to notify and monitor, as ADDRESS or ADDRESS:PORT
allow_transfer client networks that may transfer the zone without a key
allow_query client networks that get answers (default: all)
key:tsig-key a TSIG key with a secret's name, e.g. 'name=ns2 secret=dns/ns2 transfer=true', or with update=HOST; may be repeated
soa.primary primary name server (default: the first name server)
soa.contact email address of the administrator (default: hostmaster at the domain)
soa.min_serial raise the serial to this value
soa.ttl TTL of the SOA record (default: the zone's TTL)
soa.refresh interval at which secondaries check the serial (default 1h)
soa.retry interval after a failed check (default 10m)
soa.expire how long a copy is served without contact (default 14d)
soa.negative_ttl how long resolvers cache a missing name (default 1m)`

func dnsCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "dns", Short: "Manage DNS zones and records",
		Long: `Manages DNS zones and records. Each node with dns_listen in its agent.hcl is an
authoritative name server for all zones. An administrator grants domains to a
tenant with "debvisor tenant set NAME --dns-domains DOMAIN".`,
		Example: "  debvisor dns zone create shop --domain shop.example.com\n  debvisor dns record set shop www A 192.0.2.10\n" +
			"  debvisor dns status",
	}
	zone := dnsZones().command(a, deleteDNSZoneCommand(a), importDNSZoneCommand(a), exportDNSZoneCommand(a), dsCommand(a),
		rotateDNSKeyCommand(a), revertDNSZoneCommand(a))
	zone.Use = "zone"
	cmd.AddCommand(zone, dnsRecordCommand(a), dnsStatusCommand(a))
	cmd.SetGlobalNormalizationFunc(dnsFlagName)
	return cmd
}

// dnsFlagName accepts the singular of the flags that people repeat.
func dnsFlagName(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if slices.Contains([]string{"guest-cidr", "nameserver", "network", "value"}, name) {
		name += "s"
	}
	return pflag.NormalizedName(name)
}

func dnsZones() *noun[api.DNSZone] {
	n := nounOf[api.DNSZone](api.KindDNSZone, "DNS zones")
	n.word = "dns zone"
	n.get = getDNSZone
	n.details = dnsZoneDetails
	list := func(values []string) string { return dash(strings.Join(values, ", ")) }
	n.columns = slices.Concat([]column[api.DNSZone]{nameColumn(n.head),
		{title: "DOMAIN", value: func(_ *app, z *api.DNSZone) string { return z.Domain }},
		{title: "NAME SERVERS", wide: true, value: func(_ *app, z *api.DNSZone) string { return list(z.Nameservers) }},
		{title: "TTL", wide: true, value: func(_ *app, z *api.DNSZone) string { return ttlText(z.DefaultTTL()) }},
		{title: "NETWORKS", value: func(_ *app, z *api.DNSZone) string { return list(z.Networks) }},
		{title: "ALL FORWARDS", wide: true, value: func(_ *app, z *api.DNSZone) string { return yesNo(z.Forwards) }},
		{title: "GUEST CIDRS", wide: true, value: func(_ *app, z *api.DNSZone) string { return list(z.GuestCIDRs) }},
		{title: "DNSSEC", keep: true, value: func(_ *app, z *api.DNSZone) string { return yesNo(z.DNSSEC) }},
		{title: "NOTIFY", value: func(_ *app, z *api.DNSZone) string { return list(z.Notify) }},
		{title: "ALLOW TRANSFER", wide: true, value: func(_ *app, z *api.DNSZone) string { return list(z.AllowTransfer) }},
		{title: "ALLOW QUERY", wide: true, value: func(_ *app, z *api.DNSZone) string { return cmp.Or(strings.Join(z.AllowQuery, ", "), "any") }},
		{title: "TSIG KEYS", wide: true, value: func(_ *app, z *api.DNSZone) string { return list(tsigKeyTexts(z)) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, z *api.DNSZone) string { return dash(z.Description) }},
	}, metaColumns(n.head))
	return n
}

func tsigKeyTexts(z *api.DNSZone) (texts []string) {
	for _, key := range z.Keys {
		var permissions []string
		if key.Transfer {
			permissions = append(permissions, "transfer")
		}
		if len(key.Update) > 0 {
			permissions = append(permissions, "update "+strings.Join(key.Update, " "))
		}
		texts = append(texts, fmt.Sprintf("%s (%s)", key.Name, cmp.Or(strings.Join(permissions, "; "), "no permissions")))
	}
	return texts
}

// dnsZoneDetails omits what it cannot read, because the zone itself is still worth showing.
func dnsZoneDetails(ctx context.Context, a *app, c *client.Client, z *api.DNSZone, o client.ReadOptions) string {
	if o.At != 0 || o.Stale {
		return ""
	}
	text := ""
	if status, err := c.DNSSECStatus(ctx, z.Tenant, z.Name); err == nil && status.Phase != api.DNSSECOff {
		text = "\n" + a.dnssecAdvice(status) + "\n"
	}
	conditions, err := tenantConditions(ctx, c, api.KindDNSZone, z.Tenant, z.Name, o)
	if err != nil {
		a.notef("%sthe health of the zone is unknown: %s", api.PlanWarning, clean(err.Error()))
	}
	for line := range strings.Lines(problemLines(conditions[api.Key(z.Tenant, z.Name)])) {
		text += wrap(strings.TrimSuffix(line, "\n"), a.limit(), 2, 0) + "\n"
	}
	return text
}

// getDNSZone finds a zone by its name or its domain. Names have no dots, so the two cannot be confused.
func getDNSZone(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*api.DNSZone, error) {
	zones := client.Resource[api.DNSZone](c, api.KindDNSZone)
	if !strings.Contains(name, ".") {
		if err := api.CheckName("zone", name); err != nil {
			return nil, err
		}
		z, _, err := zones.Get(ctx, tenant, name, o)
		return z, err
	}
	all, err := zones.All(ctx, client.ListOptions{ReadOptions: o, Tenant: tenant})
	if err != nil {
		return nil, err
	}
	for i := range all.Items {
		if all.Items[i].Domain == dnstext.Name(name) {
			return &all.Items[i], nil
		}
	}
	return nil, api.Errorf(api.CodeNotFound, "tenant %s has no zone with the domain %.80q", tenant, name).Do("see debvisor dns zone list")
}

func (a *app) dnsZone(ctx context.Context, c *client.Client, name string) (*api.DNSZone, error) {
	return getDNSZone(ctx, c, a.tenantName(), name, client.ReadOptions{})
}

// withDNSZone builds the body of a command whose argument is a zone.
func (a *app) withDNSZone(run func(context.Context, *client.Client, *api.DNSZone) error) func(*cobra.Command, []string) error {
	return a.with(func(ctx context.Context, c *client.Client, args []string) error {
		return a.forEach(args, func(name string) error {
			z, err := a.dnsZone(ctx, c, name)
			if err != nil {
				return err
			}
			return run(ctx, c, z)
		})
	})
}

// dnsDomainLookup implements spec.Options.DNSDomain.
func (a *app) dnsDomainLookup(ctx context.Context) func(tenant, zone string) string {
	return func(tenant, zone string) string {
		c, err := a.client()
		if err != nil {
			return ""
		}
		z, err := getDNSZone(ctx, c, tenant, zone, client.ReadOptions{})
		if err != nil {
			a.notef("%s%s", api.PlanWarning, describe(err))
			return ""
		}
		return z.Domain
	}
}

func deleteDNSZoneCommand(a *app) *cobra.Command {
	var f dnsPlanFlags
	cmd := &cobra.Command{
		Use: "delete NAME...", Aliases: []string{"rm"}, Short: "Delete DNS zones and their records",
		Long: `Deletes DNS zones and their records. It shows the plan and, on a terminal, asks
for confirmation. "debvisor dns zone revert" restores a recently deleted zone.`,
		Example: "  debvisor dns zone delete shop --plan\n  debvisor dns zone delete shop",
		Args:    atLeastOne("NAME"), ValidArgsFunction: a.completeArgs(dnsZones()),
	}
	cmd.RunE = a.withDNSZone(func(ctx context.Context, c *client.Client, z *api.DNSZone) error {
		records, err := dnsRecordClient(c).All(ctx, client.ListOptions{Tenant: z.Tenant})
		if err != nil {
			return err
		}
		p := &dnsPlan{before: z}
		for i := range records.Items {
			if r := &records.Items[i]; r.Zone == z.Name {
				p.records = append(p.records, zonefile.Change{Before: r})
			}
		}
		applied, err := p.run(ctx, a, c, &f, fmt.Sprintf("delete zone %s and its records?", clean(z.Domain)))
		if err != nil || !applied {
			return err
		}
		return a.deleted(api.KindDNSZone, z.Tenant, z.Name, "zone %s deleted", clean(z.Name))
	})
	f.flags(cmd)
	return cmd
}

func dnsStatusCommand(a *app) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "status [ZONE]", Short: "Compare the serials of zones on all nodes and secondaries",
		Example: "  debvisor dns status\n  debvisor dns status shop -o wide",
		Args:    between(0, 1, "ZONE"), ValidArgsFunction: a.completeArgs(dnsZones()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		name := strings.Join(args, "")
		if len(args) > 0 && !all {
			z, err := getDNSZone(ctx, c, a.tenantName(), name, client.ReadOptions{Stale: true}) // works without a quorum
			if err != nil {
				return err
			}
			name = z.Name
		}
		status, err := c.DNSStatus(ctx, tenantOf(client.ListOptions{Tenant: a.tenantName(), All: all}), name)
		if err != nil {
			return err
		}
		if a.structured() || len(status.Zones) == 0 {
			return a.result(status, "no DNS zones")
		}
		a.showDNSStatus(status)
		return nil
	})
	cmd.Flags().BoolVarP(&all, "all-tenants", "A", false, "show the zones of all tenants")
	return cmd
}

func (a *app) showDNSStatus(status *api.DNSStatus) {
	titles := []string{"DOMAIN", "SERVER", "STATE", "SERIAL", "EXPECTED", "DNSSEC", "ZONE", "ADDRESSES", "SIGNATURES EXPIRE"}
	if a.format != formatWide {
		titles = titles[:slices.Index(titles, "ZONE")]
	}
	t := table{titles: titles, keep: []bool{false, false, true, true, true, true}}
	var problems []string
	for _, z := range status.Zones {
		if len(z.Servers) == 0 {
			z.Servers = []api.DNSServerStatus{{State: "not served", Problem: "no node serves DNS, except to guests; set dns_listen in agent.hcl"}}
		}
		for _, s := range z.Servers {
			addresses := strings.Join(s.Addresses, ",")
			server := cmp.Or(s.Node, addresses)
			serial, expiry := "-", "-"
			if s.Serial != 0 {
				serial = fmt.Sprint(s.Serial)
			}
			if !s.SignaturesExpire.IsZero() {
				expiry = until(a.wallNow(), s.SignaturesExpire)
			}
			row := []string{z.Domain, dash(server), s.State, serial, fmt.Sprint(z.Serial), z.DNSSEC,
				api.Key(z.Tenant, z.Name), dash(addresses), expiry}
			t.rows = append(t.rows, row[:len(titles)])
			if s.Problem != "" {
				problems = append(problems, strings.TrimSuffix(z.Domain+" on "+server, " on ")+": "+s.Problem)
			}
		}
	}
	a.printf("%s", t.render(a.limit()))
	for _, problem := range problems {
		a.say(2, problem)
	}
}
