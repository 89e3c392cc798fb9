package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
)

func addDNSValuesCommand(a *app) *cobra.Command {
	return saveDNSRecordCommand(a, &cobra.Command{
		Use: "add ZONE HOST TYPE VALUE...", Short: "Add DNS values, and keep the others",
		Long:    "Adds values to the DNS records of a host and type, or creates the records." + dnsRecordHelp,
		Example: "  debvisor dns record add shop @ TXT 'site-verification=abc'",
	})
}

func removeDNSValuesCommand(a *app) *cobra.Command {
	return saveDNSRecordCommand(a, &cobra.Command{
		Use: "remove ZONE HOST TYPE VALUE...", Short: "Remove DNS values, and keep the others",
		Long: "Removes values from the DNS records of a host and type. Removing the last value\ndeletes the record set." +
			dnsRecordHelp,
		Example: "  debvisor dns record remove shop @ TXT 'site-verification=abc'",
	})
}

// dnsMergesMax is how many concurrent changes of one record set a command outlasts.
const dnsMergesMax = 50

// saveMerging repeats add and remove on the current values if another change came first.
func (e *dnsRecordEdit) saveMerging(ctx context.Context, c *client.Client, r *api.DNSRecord, find func() (*api.DNSRecord, error)) error {
	merges := e.requestID == "" && (e.cmd.Name() == "add" || e.cmd.Name() == "remove")
	for range dnsMergesMax {
		refusal := e.save(ctx, c, r)
		if !merges || api.CodeOf(refusal) != api.CodeConflict {
			return refusal
		}
		current, err := find()
		if err != nil || current.Modified == r.Modified {
			return refusal
		}
		r = current
	}
	return e.save(ctx, c, r)
}

// combineValues turns the typed values in r into those to store. The revision of r protects a concurrent change.
func (e *dnsRecordEdit) combineValues(ctx context.Context, c *client.Client, r *api.DNSRecord, stored []string) error {
	verb := e.cmd.Name()
	if verb == "create" || verb == "set" && len(e.values) == 0 {
		return nil
	}
	if len(e.values) == 0 {
		return usage(e.cmd, "missing argument VALUE")
	}
	zone, err := e.a.dnsZone(ctx, c, r.Zone)
	if err != nil {
		return err
	}
	others := dnstext.Without(zone.Domain, r.Type, stored, r.Values)
	if verb == "set" {
		e.dropped = others
		return nil
	}
	absent := dnstext.Without(zone.Domain, r.Type, r.Values, stored)
	if verb == "add" {
		r.Values = slices.Concat(stored, absent)
		return nil
	}
	if len(absent) > 0 {
		return api.Errorf(api.CodeNotFound, "%.80s has no stored %.32s value %.200s", r.Host, r.Type,
			strings.Join(absent, ", ")).Do("see debvisor dns record list %s", r.Zone)
	}
	r.Values = others
	return nil
}

func (e *dnsRecordEdit) deleteEmptied(ctx context.Context, c *client.Client, r *api.DNSRecord) error {
	remove := func(o ...client.Option) error {
		return dnsRecordClient(c).Delete(ctx, r.Tenant, r.Name, r.Modified, o...)
	}
	e.warn(e.a, remove)
	planned, err := e.do(e.a, remove)
	if err != nil || planned {
		return err
	}
	e.noteManaged(r)
	return e.a.deleted(api.KindDNSRecord, r.Tenant, r.Name, "record %s deleted with its last value", clean(r.Name))
}

func (e *dnsRecordEdit) noteManaged(r *api.DNSRecord) {
	if files := r.Labels[api.ManagedLabel]; files != "" {
		e.a.notef("the HCL set %s manages this record: change its file too, or the next apply reverts this", clean(files))
	}
}
