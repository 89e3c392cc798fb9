package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service/dns/lib/zonefile"
)

// dnsImport has the flags of "dns zone import".
type dnsImport struct {
	dnsPlanFlags
	given                 api.DNSZone // --domain and --nameservers
	file, server, keyFile string
	prune, keepAutomatic  bool
}

func importDNSZoneCommand(a *app) *cobra.Command {
	var im dnsImport
	cmd := &cobra.Command{
		Use: "import NAME", Short: "Import a zone from a zone file or by AXFR",
		Long: `Imports a zone file in BIND format, or transfers a zone from another server. It
creates the zone if needed, shows the plan and, on a terminal, asks for
confirmation. If any record is invalid, nothing is changed.

Imported records replace those with the same host and type. Other records stay,
unless you add --prune. Objects that HCL files manage are never changed. The SOA
and NS records become settings of the zone, and the serial continues above the
old one. Old DNSSEC signatures and keys are dropped.`,
		Example: "  debvisor dns zone import shop --domain shop.example.com --file shop.zone\n" +
			"  debvisor dns zone import shop --axfr 192.0.2.53 --tsig-file transfer.key",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(dnsZones()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		switch {
		case (im.file == "") == (im.server == ""):
			return usage(cmd, "give either --file or --axfr")
		case im.keyFile != "" && im.server == "":
			return usage(cmd, "--tsig-file requires --axfr")
		}
		return im.run(ctx, a, c, args[0])
	})
	im.flags(cmd)
	f := cmd.Flags()
	f.StringVar(&im.server, "axfr", "", "name server to transfer the zone from, as HOST or HOST:PORT")
	f.StringVar(&im.given.Domain, "domain", "", "domain of the zone (default: that of the existing zone, or of the file)")
	f.StringVarP(&im.file, "file", "f", "", "zone file, or - for standard input")
	f.BoolVar(&im.keepAutomatic, "keep-automatic", false, "store the automatic records of a debvisor export as ordinary records")
	f.StringSliceVar(&im.given.Nameservers, "nameservers", nil, "name servers of the zone (default: the imported NS records)")
	f.BoolVar(&im.prune, "prune", false, "delete the zone's records that are not in the import")
	f.StringVar(&im.keyFile, "tsig-file", "", "file with the TSIG key for --axfr, from tsig-keygen or as ALGORITHM:NAME:BASE64")
	return cmd
}

func (im *dnsImport) run(ctx context.Context, a *app, c *client.Client, name string) error {
	target, err := im.readTarget(ctx, a, c, name)
	if err != nil {
		return err
	}
	source, err := im.readSource(ctx, a, &target.Zone)
	if err != nil {
		return err
	}
	records, err := dnsRecordClient(c).All(ctx, client.ListOptions{Tenant: target.Zone.Tenant})
	if err != nil {
		return err
	}
	target.Records = records.Items
	changes, err := source.Compare(*target)
	if err != nil {
		return err
	}
	p := &dnsPlan{after: changes.Zone, records: changes.Changes, source: spec.Position{File: source.Source}}
	if apex := cmp.Or(source.SOA, source.NS); apex != nil {
		p.source.Line = apex.Line
	} else {
		p.source.Line = source.Sets[0].Line
	}
	if target.Content != nil {
		p.before = &target.Zone
	}
	for _, warning := range source.Warnings() {
		p.addNotes(plannote.Warning("zone_file", "%s", warning))
	}
	if changes.Kept > 0 {
		a.notef("record sets that are not in the import: %d; they stay unless you add --prune", changes.Kept)
	}
	return p.runAndReport(ctx, a, c, &im.dnsPlanFlags)
}

func (im *dnsImport) readTarget(ctx context.Context, a *app, c *client.Client, name string) (*zonefile.Target, error) {
	im.given.Meta = api.Meta{Tenant: a.tenantName(), Name: name}
	input.Normalize(&im.given)
	target := &zonefile.Target{Zone: im.given, Nameservers: im.given.Nameservers, Prune: im.prune}
	stored, err := a.dnsZone(ctx, c, name)
	isNew := api.CodeOf(err) == api.CodeNotFound
	switch {
	case isNew && strings.Contains(name, "."):
		return nil, api.Errorf(api.CodeInvalid, "the name of a new zone cannot contain dots").
			Do("use e.g. %s --domain %s", spec.SetName(name), name)
	case isNew && im.given.Domain == "":
		return target, nil
	case isNew:
		return target, im.given.Validate()
	case err != nil:
		return nil, err
	case im.given.Domain != "" && im.given.Domain != stored.Domain:
		return nil, api.Errorf(api.CodeConflict, "zone %s hosts %s, not %s", stored.Name, stored.Domain, im.given.Domain).
			Do("choose another name for the new zone")
	}
	target.Zone = *stored
	target.Content, err = c.DNSContent(ctx, stored.Tenant, stored.Name)
	return target, err
}

func (im *dnsImport) readSource(ctx context.Context, a *app, z *api.DNSZone) (*zonefile.Zone, error) {
	if im.server != "" {
		return im.transfer(ctx, a, z.Domain)
	}
	o := zonefile.Options{Name: im.file, Domain: z.Domain, TTL: uint32(z.DefaultTTL() / time.Second), KeepAutomatic: im.keepAutomatic}
	if im.file == "-" {
		o.Name = "input"
		return zonefile.Read(a.in, o)
	}
	file, err := os.Open(im.file)
	if err != nil {
		return nil, fmt.Errorf("--file: %w", err)
	}
	defer func() { _ = file.Close() }() // it was only read
	return zonefile.Read(file, o)
}

func (im *dnsImport) transfer(ctx context.Context, a *app, domain string) (*zonefile.Zone, error) {
	if domain == "" {
		return nil, api.Invalid("domain", "is required to transfer a new zone")
	}
	if im.keyFile == "" {
		return zonefile.Transfer(ctx, im.server, domain, nil)
	}
	text, err := a.readDocument("--tsig-file", im.keyFile)
	if err != nil {
		return nil, err
	}
	key, err := zonefile.ParseKey(text)
	if err != nil {
		return nil, fmt.Errorf("--tsig-file %s: %w", im.keyFile, err)
	}
	return zonefile.Transfer(ctx, im.server, domain, key)
}

func exportDNSZoneCommand(a *app) *cobra.Command {
	return a.outForOutput(&cobra.Command{
		Use: "export NAME", Short: "Export a zone as a zone file",
		Long: `Writes a zone file in BIND format, without DNSSEC signatures and keys. A comment
marks the automatic records of VMs, forwards and subzones, so that "debvisor dns
zone import" does not store them.`,
		Example: "  debvisor dns zone export shop\n  debvisor dns zone export shop --out shop.zone",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(dnsZones()),
		RunE: a.withDNSZone(func(ctx context.Context, c *client.Client, z *api.DNSZone) error {
			content, err := c.DNSContent(ctx, z.Tenant, z.Name)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(content)
			}
			return zonefile.Write(a.out, content, z.DefaultTTL())
		}),
	})
}
