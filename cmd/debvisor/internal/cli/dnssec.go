package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// The leader creates a signing key shortly after it was requested.
const (
	dnsKeyPoll = 100 * time.Millisecond
	dnsKeyWait = 30 * time.Second
)

// dnssecFlags are the flags of "ds" and "rotate-key".
type dnssecFlags struct {
	dnsPlanFlags
	waiting
	confirm, dnskey bool
	parentTTL       string
	checked         bool
}

func dsCommand(a *app) *cobra.Command {
	return new(dnssecFlags).complete(a, false, &cobra.Command{
		Use: "ds NAME", Short: "Show a zone's DS records, or confirm that they were changed",
		Long: `Prints the DS records for the registrar or the parent zone, oldest key first.
The next step goes to standard error.

After a key rotation or after turning DNSSEC off, change the DS records at the
registrar, and then run this command with --confirm. The old key keeps signing
until the TTL of the old DS record has passed.

After a cluster restore, compare the DS records at the registrar with these,
correct them, and then run this command with --checked.`,
		Example: "  debvisor dns zone ds shop\n  debvisor dns zone ds shop --confirm --ds-ttl 1d",
	})
}

func rotateDNSKeyCommand(a *app) *cobra.Command {
	return new(dnssecFlags).complete(a, true, &cobra.Command{
		Use: "rotate-key NAME", Short: "Replace a zone's DNSSEC key",
		Long: `Creates a second DNSSEC key and prints its DS record. Both keys sign the zone
until you confirm that the new DS record is published, and its TTL has passed.`,
		Example: "  debvisor dns zone rotate-key shop\n  debvisor dns zone rotate-key shop --confirm",
	})
}

func (f *dnssecFlags) complete(a *app, rotate bool, cmd *cobra.Command) *cobra.Command {
	cmd.Args = exactly("NAME")
	cmd.ValidArgsFunction = a.completeArgs(dnsZones())
	f.dnsPlanFlags.flags(cmd)
	f.flagsFor(cmd, dnsKeyWait)
	cmd.Flags().BoolVar(&f.confirm, "confirm", false, "confirm that the DS records in the parent zone were changed")
	cmd.Flags().BoolVar(&f.dnskey, "dnskey", false, "print DNSKEY records, for registrars that ask for the public key")
	cmd.Flags().StringVar(&f.parentTTL, "ds-ttl", "", "TTL of DS records in the parent zone (default: that of a hosted parent, or else 48h)")
	setsAttribute(cmd, "ds-ttl", "ttl")
	if !rotate {
		cmd.Flags().BoolVar(&f.checked, "checked", false, "confirm that you have checked the DS records after a cluster restore")
	}
	cmd.RunE = a.withDNSZone(func(ctx context.Context, c *client.Client, z *api.DNSZone) (err error) {
		planned := false
		switch {
		case f.checked && (f.confirm || f.parentTTL != ""):
			return usage(cmd, "--checked cannot be combined with --confirm or --ds-ttl")
		case f.checked:
			return f.confirmChecked(ctx, a, c, z)
		case f.confirm:
			planned, err = f.confirmDS(ctx, a, c, z, rotate)
		case f.parentTTL != "":
			return usage(cmd, "--ds-ttl requires --confirm")
		case rotate:
			planned, err = f.do(a, func(o ...client.Option) error {
				_, err := c.RotateDNSKey(ctx, z.Tenant, z.Name, o...)
				return err
			})
		}
		if err != nil || planned {
			return err
		}
		return f.show(ctx, a, c, z, rotate)
	})
	return cmd
}

func (f *dnssecFlags) confirmDS(ctx context.Context, a *app, c *client.Client, z *api.DNSZone, rotate bool) (skipped bool, _ error) {
	ttl, err := parseTTLFlag("ds-ttl", f.parentTTL)
	if err != nil {
		return false, err
	}
	status, err := c.DNSSECStatus(ctx, z.Tenant, z.Name)
	if err != nil {
		return false, err
	}
	// "rotate-key --confirm" says that a DS record exists, so it must never confirm a removal.
	confirmation := api.DSConfirmation{Removed: status.Phase == api.DNSSECDisabling && !rotate}
	if n := len(status.Keys); n > 0 && !confirmation.Removed {
		confirmation.KeyTag = status.Keys[n-1].Tag
	}
	if ttl != nil {
		confirmation.TTL = max(*ttl, time.Second) // 0 would select the default
	}
	if !f.yes && !f.plan && status.Unconfirmed {
		ok, err := a.confirm("the domain stops resolving if its DS records were not changed; continue?", true)
		if err != nil || !ok {
			return true, err
		}
	}
	return f.do(a, func(o ...client.Option) error {
		_, err := c.ConfirmDS(ctx, z.Tenant, z.Name, confirmation, o...)
		return err
	})
}

func (f *dnssecFlags) confirmChecked(ctx context.Context, a *app, c *client.Client, z *api.DNSZone) error {
	if !f.yes && !f.plan {
		status, err := c.DNSSECStatus(ctx, z.Tenant, z.Name)
		if err != nil {
			return err
		}
		a.notef("%s", wrap(clean(status.Advice), a.limit(), 0, 0))
		ok, err := a.confirm("are the DS records at the registrar correct now?", true)
		if err != nil || !ok {
			return err
		}
	}
	var applied *api.Applied
	planned, err := f.do(a, func(o ...client.Option) (err error) {
		applied, err = c.ConfirmDS(ctx, z.Tenant, z.Name, api.DSConfirmation{Checked: true}, o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	return a.result(applied, "the DS records of %s are confirmed", clean(z.Domain))
}

func (f *dnssecFlags) awaitKey(ctx context.Context, c *client.Client, z *api.DNSZone) (*api.DNSSECStatus, error) {
	deadline := time.After(f.timeout)
	for {
		status, err := c.DNSSECStatus(ctx, z.Tenant, z.Name)
		if err != nil || !status.KeyWanted || !f.wait {
			return status, err
		}
		select {
		case <-time.After(dnsKeyPoll):
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-deadline:
			return nil, api.Errorf(api.CodeUnavailable, "the leader has not created the key yet").Do("run later: debvisor dns zone ds %s", z.Name)
		}
	}
}

func (f *dnssecFlags) show(ctx context.Context, a *app, c *client.Client, z *api.DNSZone, onlyNew bool) error {
	status, err := f.awaitKey(ctx, c, z)
	switch {
	case err != nil:
		return err
	case a.structured():
		return a.emit(status)
	case status.Phase == api.DNSSECOff && !f.confirm:
		return api.Errorf(api.CodeConflict, "DNSSEC is off for %s", z.Domain).Do("turn it on: debvisor dns zone set %s --dnssec", z.Name)
	}
	for i, key := range status.Keys {
		switch {
		case f.confirm, onlyNew && i == 0:
		case f.dnskey:
			a.printf("%s. IN DNSKEY %s\n", clean(z.Domain), clean(key.DNSKEY))
		default:
			a.printf("%s. IN DS %s\n", clean(z.Domain), clean(key.DS))
		}
	}
	a.notef("%s", a.dnssecAdvice(status))
	return nil
}

func (a *app) dnssecAdvice(status *api.DNSSECStatus) string {
	text := wrap(clean(status.Advice), a.limit(), 0, 0)
	if status.Next != "" {
		text += "\nNext: " + clean(status.Next)
	}
	return text
}
