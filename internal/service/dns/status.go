package dns

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Reporter is the backend that asks the name servers.
type Reporter interface {
	// DNSReports has the reports by node. Nodes without dns_listen are omitted, and those that do not answer are nil.
	DNSReports(ctx context.Context, query ReportQuery) map[string]*service.DNSReport
}

// ReportQuery selects the zones of a report. An empty field selects all.
type ReportQuery struct {
	Tenant string `json:"tenant,omitzero"`
	Domain string `json:"domain,omitzero"`
	Index  uint64 `json:"index,omitzero"` // the node waits briefly until it serves the state at this index
}

type statusInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"only the zones of this tenant; default: all that the caller may read"`
	Zone   string `query:"zone" maxLength:"63" doc:"only the zone with this name"`
}

func statusRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/dns/status", Answer: api.DNSStatus{},
		Right:       authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf},
		Summary:     "Compare the serials of DNS zones on all nodes and secondaries",
		Description: "Only zones that the caller may read are listed. It also works without quorum."}, showStatus)
}

func showStatus(r service.Request, in *statusInput) error {
	view := r.ReadAvailable()
	zones, err := in.zones(r, view)
	if len(zones) == 0 && !mayReadZones(r, view) {
		return api.Errorf(api.CodeForbidden, "needs the permission to read dns_zone").Do("ask an administrator for a role that allows it")
	}
	if err != nil {
		return err
	}
	var reports map[string]*service.DNSReport
	if reporter, ok := service.Backend[Reporter](r); ok && len(zones) > 0 {
		query := ReportQuery{Index: view.Index()}
		if zones[0].Tenant == zones[len(zones)-1].Tenant {
			query.Tenant = zones[0].Tenant
		}
		if len(zones) == 1 {
			query.Domain = zones[0].Domain
		}
		reports = reporter.DNSReports(r.Context(), query)
	}
	status := api.DNSStatus{Zones: []api.DNSZoneStatus{}}
	for _, z := range zones {
		status.Zones = append(status.Zones, zoneStatus(z, fsm.DNSStates.Get(view, z.Domain), reports, r.Now()))
	}
	return r.Answer(status)
}

func mayReadZones(c service.Caller, view *fsm.View) bool {
	for tenant := range fsm.Tenants.All(view) {
		if c.Decide(authz.Read, api.KindDNSZone, &api.Meta{Tenant: tenant.Name}).Allowed {
			return true
		}
	}
	return false
}

// zones lists the selected zones, ordered by tenant.
func (in *statusInput) zones(r service.Request, view *fsm.View) (zones []*api.DNSZone, _ error) {
	prefix := ""
	if in.Tenant != "" && in.Tenant != "*" {
		prefix = in.Tenant + "/"
		if !r.TenantBound() && fsm.Tenants.Get(view, in.Tenant) == nil {
			return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, in.Tenant)
		}
	}
	for z := range fsm.DNSZones.Prefix(view, prefix) {
		if (in.Zone == "" || in.Zone == z.Name) && r.Sees(api.KindDNSZone, api.Key(z.Tenant, z.Name)) {
			zones = append(zones, z)
		}
	}
	if in.Zone != "" && len(zones) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindDNSZone, prefix+in.Zone).
			Do("[[see %s]]", cmdline.New("dns zone list"))
	}
	return zones, nil
}

func zoneStatus(z *api.DNSZone, state *api.DNSState, reports map[string]*service.DNSReport, now time.Time) api.DNSZoneStatus {
	status := api.DNSZoneStatus{Tenant: z.Tenant, Name: z.Name, Domain: z.Domain, Serial: state.Serial, DNSSEC: state.Phase(z),
		Servers: []api.DNSServerStatus{}}
	var checks []service.DNSSecondaryReport
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		server := api.DNSServerStatus{State: api.DNSServerUnknown, Problem: "the node is unreachable"}
		if report := reports[node]; report != nil {
			server = nodeStatus(report, state)
			server.CheckedAt = now
			checks = append(checks, report.Zones[z.Domain].Secondaries...)
		}
		server.Node = node
		status.Servers = append(status.Servers, server)
	}
	for _, address := range z.Notify {
		status.Servers = append(status.Servers, secondaryStatus(bestCheck(checks, address), state.Serial))
	}
	return status
}

func nodeStatus(report *service.DNSReport, state *api.DNSState) api.DNSServerStatus {
	z := report.Zones[state.Name]
	status := api.DNSServerStatus{Addresses: report.Addresses, State: api.DNSServerCurrent, Serial: z.Serial,
		SignaturesExpire: z.SignaturesExpire, Problem: joinProblems(report.Problem, z.Problem)}
	switch {
	case status.Problem != "":
		status.State = api.DNSServerFailing
	case !z.Served:
		status.State = api.DNSServerLagging
		status.Problem = "the zone is not loaded yet"
	case api.DNSSerialAfter(state.Serial, z.Serial):
		status.State = api.DNSServerLagging
	}
	return status
}

// bestCheck prefers the newest answer to any failure, because a secondary may accept only some of the nodes.
func bestCheck(checks []service.DNSSecondaryReport, address string) service.DNSSecondaryReport {
	answered := func(s service.DNSSecondaryReport) bool { return s.Serial != nil && s.Problem == "" }
	best := service.DNSSecondaryReport{Address: address}
	for _, s := range checks {
		better := answered(s)
		if answered(s) == answered(best) {
			better = s.CheckedAt.After(best.CheckedAt)
		}
		if s.Address == address && better {
			best = s
		}
	}
	return best
}

func secondaryStatus(check service.DNSSecondaryReport, serial uint32) api.DNSServerStatus {
	status := api.DNSServerStatus{Addresses: []string{check.Address}, State: api.DNSServerFailing, Problem: check.Problem,
		CheckedAt: check.CheckedAt}
	if check.Problem != "" {
		return status
	}
	if check.Serial == nil {
		status.State = api.DNSServerUnknown
		status.Problem = "no node has checked it yet"
		return status
	}
	status.Serial = *check.Serial
	switch {
	case api.DNSSerialAfter(serial, status.Serial):
		status.State = api.DNSServerLagging
		if check.Notify != "" {
			status.Problem = "NOTIFY failed: " + check.Notify
		}
	case status.Serial == serial:
		status.State = api.DNSServerCurrent
	case check.Overdue:
		status.Problem = "its serial is above the zone's, so it transfers nothing; raise soa.min_serial above it"
	default: // the zone may have changed during this request
		status.State = api.DNSServerUnknown
		status.Problem = "its serial is above the zone's"
	}
	return status
}

func joinProblems(problems ...string) string {
	return strings.Join(slices.DeleteFunc(problems, func(text string) bool { return text == "" }), "; ")
}
