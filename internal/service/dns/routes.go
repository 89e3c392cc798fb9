package dns

import (
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// ZoneInput names the zone of a route. huma reads only exported embedded types.
type ZoneInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the zone"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the zone; default: default"`
}

type zoneChangeInput struct {
	service.WriteOptions
	ZoneInput
}

func zoneRoutes() []service.Route {
	read := authz.Right{Verb: authz.Read, Kind: api.KindDNSZone, Scope: authz.ScopeTenant}
	update := authz.Right{Verb: authz.Update, Kind: api.KindDNSZone, Scope: authz.ScopeTenant}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/dns_zones/{name}/records", Right: read, Answer: api.DNSContent{},
			Summary:     "List the stored and generated records of a zone",
			Description: "Needs the permission to read every dns_record of the zone. Records of hidden VMs and forwards are omitted."},
			listRecords),
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/dns_zones/{name}/dnssec", Right: read, Answer: api.DNSSECStatus{},
			Summary: "Get the DS records of a zone, and the next step for DNSSEC"}, showDNSSEC),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/dns_zones/{name}/rotate-key", Right: update, Change: true,
			Answer:      api.Applied{},
			Summary:     "Start the rotation of a zone's signing key",
			Description: "Both keys sign until the new DS record is confirmed and its TTL has passed."}, rotateKey),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/dns_zones/{name}/confirm-ds", Right: update, Change: true,
			Body: api.DSConfirmation{}, Answer: api.Applied{},
			Summary:     "Confirm that the parent zone has the new DS record, or none",
			Description: "After the TTL of the DS records, the keys that are no longer needed are destroyed."}, confirmDS),
	}
}

func readZone(r service.Request, name string) (*fsm.View, *api.DNSZone, error) {
	view, err := r.Read()
	if err != nil {
		return nil, nil, err
	}
	key := api.Key(r.Tenant(), name)
	z := fsm.DNSZones.Get(view, key)
	if z == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindDNSZone, key).
			Do("[[see: %s]]", cmdline.New("dns zone list"))
	}
	return view, z, nil
}

func listRecords(r service.Request, in *ZoneInput) error {
	view, z, err := readZone(r, in.Name)
	if err != nil {
		return err
	}
	for record := range fsm.DNSRecordsOf(view, z) {
		if !r.Decide(authz.Read, api.KindDNSRecord, &record.Meta).Allowed { // a partial export would pass for a whole one
			return api.Errorf(api.CodeForbidden, "has records that you may not read").On(api.KindDNSZone, api.Key(z.Tenant, z.Name)).
				Do("list the others[[: %s]]", cmdline.New("dns record list"))
		}
	}
	content := fsm.DNSContentOf(view, z)
	content.Sets = slices.DeleteFunc(content.Sets, func(set api.DNSSet) bool {
		return (set.Kind == api.KindVM || set.Kind == api.KindForward) && !r.Sees(set.Kind, api.Key(z.Tenant, set.Name))
	})
	return r.Answer(content)
}

func showDNSSEC(r service.Request, in *ZoneInput) error {
	view, z, err := readZone(r, in.Name)
	if err != nil {
		return err
	}
	return r.Answer(dnssecStatus(view, z))
}

func rotateKey(r service.Request, in *zoneChangeInput) error {
	return changeZone(r, in, fsm.RotateDNSKey.Entry(fsm.DNSKeyRotation{Tenant: r.Tenant(), Name: in.Name}))
}

func confirmDS(r service.Request, in *zoneChangeInput) error {
	body := fsm.DSConfirm{Tenant: r.Tenant(), Name: in.Name}
	if err := r.Decode(&body.DSConfirmation); err != nil {
		return err
	}
	return changeZone(r, in, fsm.ConfirmDS.Entry(body))
}

func changeZone(r service.Request, in *zoneChangeInput, entry fsm.Entry) error {
	return r.Change(in.WriteOptions, entry, func(out fsm.Outcome) error { return r.Answer(api.Applied{Index: out.Index, Changed: 1}) })
}
