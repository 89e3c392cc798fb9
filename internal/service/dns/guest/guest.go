// Package guest lets the guests of a private network resolve the zones of their tenant, also on a node without dns_listen.
//
// The network's dnsmasq forwards those domains to a loopback listener that only this network uses. The listener has only the
// zones that the network may query, so it needs no client address, which dnsmasq would hide. It answers from the node's own
// replica, without signatures, because the node may have no signing keys.
package guest

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/dns/lib/guestzones"
	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/plugins"
)

// The ports of the listeners are below the ephemeral ports.
const (
	portFirst = 20000
	portCount = 10000
)

// Config has the dependencies of a Resolver.
type Config struct {
	State  func() *fsm.View
	Within func(run func() error) error // runs a function in the network namespace of the guests' bridges
	// Upstreams lists the resolvers of the host; default: those in /etc/resolv.conf, which dnsmasq uses too.
	Upstreams func() []netip.AddrPort
	Log       hclog.Logger

	Panics *panics.Monitor // may be nil
}

// Resolver runs the listeners of this node's networks. It is safe for concurrent use.
type Resolver struct {
	config Config
	wake   chan struct{}

	mu        sync.Mutex           // guards below
	listeners map[string]*listener // by the key of the network
	closed    bool
}

// listener answers the dnsmasq of one network.
type listener struct {
	config  *Config
	server  *server.Server
	address netip.AddrPort
	scope   atomic.Pointer[scope]
}

// scope is a network and the zones that it may query.
type scope struct {
	network *api.Network
	zones   map[string]*api.DNSZone // by domain
	signed  map[string]bool         // by domain; also while dnssec is off and the DS record may still exist
}

// New returns a Resolver without listeners.
func New(config Config) *Resolver {
	config.Log = cmp.Or(config.Log, hclog.NewNullLogger())
	if config.Upstreams == nil {
		config.Upstreams = hostResolvers
	}
	return &Resolver{config: config, wake: make(chan struct{}, 1), listeners: map[string]*listener{}}
}

// Forwarding starts the listener of a network that has zones, and returns the settings for its dnsmasq. Run loads the zones.
// A failure is logged and forwards nothing, so that it does not keep a VM from starting.
func (r *Resolver) Forwarding(view *fsm.View, network *api.Network) plugins.DNSForwarding {
	zones := zonesOf(view, network)
	if len(zones) == 0 {
		return plugins.DNSForwarding{}
	}
	key := api.Key(network.Tenant, network.Name)
	l, err := r.listen(key)
	if err != nil {
		r.config.Log.Warn("cannot serve hosted DNS zones to guests", "network", key, "error", err)
		return plugins.DNSForwarding{}
	}
	return plugins.DNSForwarding{Server: l.address, Domains: slices.Sorted(maps.Keys(zones))}
}

func (r *Resolver) listen(key string) (*listener, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := r.listeners[key]; l != nil {
		return l, nil
	}
	l := &listener{config: &r.config, address: addressOf(key)}
	if r.closed { // dnsmasq keeps its settings for the next process
		return l, nil
	}
	l.scope.Store(&scope{})
	l.server = server.New(server.Config{Intercept: l.intercept, Workers: 1, Log: r.config.Log, Panics: r.config.Panics})
	if err := r.config.Within(l.bind); err != nil {
		l.server.Close()
		return nil, err
	}
	r.listeners[key] = l
	select {
	case r.wake <- struct{}{}:
	default:
	}
	return l, nil
}

func (l *listener) bind() error {
	_, err := l.server.Listen(l.address)
	if err != nil {
		l.address, err = l.server.Listen(netip.AddrPortFrom(l.address.Addr(), 0))
	}
	return err
}

// addressOf is the same after a restart, because dnsmasq outlives the process and keeps forwarding to it.
func addressOf(key string) netip.AddrPort {
	sum := sha256.Sum256([]byte(key))
	ip := netip.AddrFrom4([4]byte{127, 1 + sum[0]%254, sum[1], sum[2]})
	return netip.AddrPortFrom(ip, portFirst+binary.BigEndian.Uint16(sum[3:])%portCount)
}

func zonesOf(view *fsm.View, network *api.Network) map[string]*api.DNSZone {
	if network == nil {
		return nil
	}
	return guestzones.Of(network, fsm.DNSZones.Prefix(view, network.Tenant+"/"))
}
