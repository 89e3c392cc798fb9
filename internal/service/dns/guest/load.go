package guest

import (
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/internal/service/dns/zone"
)

// pauseFactor limits loading to a quarter of one processor while zones keep changing.
const pauseFactor = 3

// compiled is the unsigned table of a zone. Rows are immutable, so the same state row means the same content.
type compiled struct {
	state *api.DNSState
	table *zone.Table // nil: compiling failed
}

// Run keeps the zones of all listeners current, and closes them when ctx ends. Without listeners, it watches nothing.
func (r *Resolver) Run(ctx context.Context) error {
	defer r.close()
	return panics.Loop(ctx, r.follow)
}

func (r *Resolver) follow(ctx context.Context) error {
	var tables map[string]compiled
	for {
		began := time.Now()
		view, scopes := r.scopes()
		tables = r.load(view, scopes, tables)
		var states, zones, networks <-chan struct{}
		if len(scopes) > 0 {
			states = fsm.DNSStates.Watch(view)
			zones = fsm.DNSZones.Watch(view)
			networks = fsm.Networks.Watch(view)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pauseFactor * time.Since(began)):
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-states:
		case <-zones:
		case <-networks:
		}
	}
}

// scopes closes the listeners without zones, and returns the others. It reads the state under the lock, so that the view is
// not older than the one for which a listener was started.
func (r *Resolver) scopes() (*fsm.View, map[*listener]*scope) {
	r.mu.Lock()
	defer r.mu.Unlock()
	view := r.config.State()
	scopes := map[*listener]*scope{}
	for key, l := range r.listeners {
		network := fsm.Networks.Get(view, key)
		if zones := zonesOf(view, network); len(zones) > 0 {
			scopes[l] = newScope(view, network, zones)
			continue
		}
		l.server.Close()
		delete(r.listeners, key)
	}
	return view, scopes
}

func newScope(view *fsm.View, network *api.Network, zones map[string]*api.DNSZone) *scope {
	s := &scope{network: network, zones: zones, signed: map[string]bool{}}
	for domain := range zones {
		s.signed[domain] = len(fsm.DNSStates.Get(view, domain).Keys) > 0
	}
	return s
}

func (r *Resolver) load(view *fsm.View, scopes map[*listener]*scope, previous map[string]compiled) map[string]compiled {
	tables := map[string]compiled{}
	for l, next := range scopes {
		for domain := range l.scope.Swap(next).zones {
			if next.zones[domain] == nil {
				l.server.Remove(domain)
			}
		}
		for domain, z := range next.zones {
			if _, done := tables[domain]; !done {
				tables[domain] = r.compile(view, z, previous[domain])
			}
			l.server.Set(server.Zone{Domain: domain, Table: tables[domain].table})
		}
	}
	return tables
}

func (r *Resolver) compile(view *fsm.View, z *api.DNSZone, previous compiled) compiled {
	state := fsm.DNSStates.Get(view, z.Domain)
	if state == previous.state {
		return previous
	}
	content := fsm.DNSContentOf(view, z)
	content.Sets = slices.DeleteFunc(content.Sets, func(s api.DNSSet) bool { return s.Type == "DNSKEY" })
	table, err := zone.Compile(content, nil, previous.table)
	if err != nil {
		r.config.Log.Error("cannot serve a DNS zone to guests", "error", err)
	}
	return compiled{state: state, table: table}
}

func (r *Resolver) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	for _, l := range r.listeners {
		l.server.Close()
	}
}
