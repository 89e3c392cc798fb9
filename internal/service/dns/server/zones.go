package server

import (
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service/dns/wire"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
)

// Zone is a zone with its access rules. Its slices must not change after Set.
type Zone struct {
	Domain        string
	Table         *zone.Table    // nil, or with expired signatures: SERVFAIL
	Deadline      time.Time      // SERVFAIL after this time; zero: never
	AllowQuery    []netip.Prefix // empty: all clients; a query that is signed with one of Keys is always allowed
	AllowTransfer []netip.Prefix // clients that may transfer the zone and query its SOA record without a key
	Secondaries   []netip.Addr   // further clients that may query the SOA record
	Keys          []Key
}

// served is one version of a zone.
type served struct {
	Zone
	*usage
	apex []byte
	keys keyring
}

// usage is shared by all versions of a zone.
type usage struct {
	counters           counters
	transfers, pending slots
}

// Set adds or replaces a zone. Transfers in progress finish with the old table.
func (s *Server) Set(z Zone) {
	apex, err := wire.Name(z.Domain)
	if err != nil {
		s.config.Log.Error("cannot serve a DNS zone", "error", err)
		return
	}
	if z.Table != nil {
		if end := z.Table.SignaturesExpire(); !end.IsZero() && (z.Deadline.IsZero() || end.Before(z.Deadline)) {
			z.Deadline = end
		}
	}
	next := &served{Zone: z, usage: &usage{}, apex: apex, keys: newKeyring(z.Keys)}
	s.zonesMu.Lock()
	defer s.zonesMu.Unlock()
	if old := s.zones[string(apex)]; old != nil {
		next.usage = old.usage
	}
	s.zones[string(apex)] = next
}

// Remove stops serving a zone, and drops its counts.
func (s *Server) Remove(domain string) {
	apex, err := wire.Name(domain)
	if err != nil {
		return
	}
	s.zonesMu.Lock()
	defer s.zonesMu.Unlock()
	delete(s.zones, string(apex))
}

// closestZone returns the most specific zone that contains a name, or nil.
func (s *Server) closestZone(name []byte) *served {
	s.zonesMu.RLock()
	defer s.zonesMu.RUnlock()
	for ; len(name) > 0; name = wire.Parent(name) {
		if z := s.zones[string(name)]; z != nil {
			return z
		}
	}
	return nil
}

// zoneFor returns the zone that answers a request, or nil. DS records belong to the parent (RFC 4035, section 3.1.4.1).
func (s *Server) zoneFor(r *wire.Request) *served {
	if r.Type == dns.TypeDS {
		if parent := s.closestZone(wire.Parent(r.Name)); parent != nil {
			return parent
		}
	}
	return s.closestZone(r.Name)
}

func (z *served) available(now time.Time) bool {
	return z.Table != nil && (z.Deadline.IsZero() || !now.After(z.Deadline))
}

func (z *served) isApex(r *wire.Request) bool { return len(r.Name) == len(z.apex) }

func (z *served) mayQuery(r *wire.Request, client netip.Addr) bool {
	if len(z.AllowQuery) == 0 || contains(z.AllowQuery, client) {
		return true
	}
	return r.Type == dns.TypeSOA && z.isApex(r) && (contains(z.AllowTransfer, client) || slices.Contains(z.Secondaries, client))
}

func contains(networks []netip.Prefix, client netip.Addr) bool {
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(client) })
}
