package httpd

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/rate"
	"github.com/debvisor/debvisor/internal/service"
)

// The classes of requests. Each caller has a limit in each of them.
const (
	classRead   = service.ClassRead
	classChange = service.ClassChange
	classStream = "stream" // event streams and consoles that are opened
	classExport = service.ClassExport
	classProbe  = "probe" // health, and files of the panel
)

// Shares of a caller's rate that the classes have.
const (
	changeShare    = 2   // half of it
	streamShare    = 10  // a tenth
	exportShare    = 100 // a hundredth
	strangersProbe = 6   // six times the rate of an address: several may watch a node from behind one
	forwardsMax    = 32  // addresses of one X-Forwarded-For that are looked at
)

// limits are the counts of all callers of this node. They are in memory: each
// node counts what it is asked, and a restart begins anew.
type limits struct {
	strangers *rate.Limiter
	callers   *rate.Limiter
	refused   *prometheus.CounterVec
}

func newLimits(m *metrics) *limits {
	l := &limits{strangers: rate.New(rate.AddressesMax), callers: rate.New(rate.CallersMax),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "debvisor_http_limited_total",
			Help: "Requests rejected by the per-minute rate limit, by caller type and request class."}, []string{"caller", "class"})}
	m.registry.MustRegister(l.refused)
	for name, limiter := range map[string]*rate.Limiter{"address": l.strangers, "known": l.callers} {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "debvisor_http_counted_callers",
			Help: "Callers tracked by the rate limiter, by caller type.", ConstLabels: prometheus.Labels{"caller": name}},
			func() float64 { return float64(limiter.Len()) }))
	}
	return l
}

// settings is what the cluster's config says about callers, ready for use.
type settings struct {
	proxies []netip.Prefix
	origins []string // with their scheme
	address int      // requests a minute
	user    int
	key     int
}

// settingsBook is the settings in force, made anew when the config changes.
type settingsBook struct {
	mu      sync.Mutex // guards below
	changed <-chan struct{}
	now     *settings
}

func (b *settingsBook) at(f *fsm.FSM) *settings {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.now != nil {
		select {
		case <-b.changed:
		default:
			return b.now
		}
	}
	view := f.Read()
	b.changed = fsm.Configs.WatchKey(view, api.ConfigName)
	c := fsm.Settings(view)
	b.now = &settings{origins: c.Origins, address: c.AddressRate, user: c.UserRate, key: c.KeyRate}
	for _, text := range c.TrustedProxies {
		if network, err := netip.ParsePrefix(text); err == nil {
			b.now.proxies = append(b.now.proxies, network)
		}
	}
	return b.now
}

func (x *exchange) settings() *settings { return x.s.settings.at(x.s.cfg.Cluster.State()) }

// peer is the address that asks: that of the connection, unless it is a proxy
// that the cluster's config trusts. Of what a proxy forwards, the last address
// that is no trusted proxy counts: those before it anybody could have written.
func (x *exchange) peer() netip.Addr {
	if x.address.IsValid() {
		return x.address
	}
	addr, err := netip.ParseAddrPort(x.r.RemoteAddr)
	if err != nil {
		return netip.Addr{}
	}
	x.address = forwardedFor(x.r.Header, addr.Addr().Unmap(), x.settings().proxies)
	return x.address
}

func forwardedFor(h http.Header, from netip.Addr, proxies []netip.Prefix) netip.Addr {
	if len(proxies) == 0 || !contained(from, proxies) {
		return from
	}
	rest := strings.Join(h.Values("X-Forwarded-For"), ",")
	for range forwardsMax {
		cut := strings.LastIndexByte(rest, ',')
		addr, err := netip.ParseAddr(strings.TrimSpace(rest[cut+1:]))
		if err != nil {
			return from // the proxy said nothing, or nothing that can be read
		}
		if from = addr.Unmap().WithZone(""); cut < 0 || !contained(from, proxies) {
			return from
		}
		rest = rest[:cut]
	}
	return from
}

func contained(addr netip.Addr, networks []netip.Prefix) bool {
	for _, n := range networks {
		if n.Contains(addr) {
			return true
		}
	}
	return false
}

// class is that of the request.
func (x *exchange) class() string {
	r := x.route
	switch {
	case r == nil:
		return classRead
	case r.class != "":
		return r.class
	case r.right.Kind == authz.KindHealth:
		return classProbe
	case r.console != "" && r.method == http.MethodGet && r.media == "" || r.media == "text/event-stream" || upgrade(x.r):
		return classStream
	case r.right.Verb == authz.Backup, r.right.Verb == authz.Verify, r.media == "application/octet-stream":
		return classExport
	case r.method != http.MethodGet:
		return classChange
	}
	return classRead
}

// heed counts a request of somebody who is known, whose connection is no stranger's then.
func (x *exchange) heed() error {
	vouch(x.r.Context())
	class, s := x.class(), x.settings()
	limit, caller, field := s.key, "key", "key_rate"
	if strings.HasPrefix(x.who.by, fsm.UserPrincipal("")) {
		limit, caller, field = s.user, "user", "user_rate"
	}
	if k := x.who.key; k != nil && k.Rate > 0 && k.Rate < limit {
		limit, field = k.Rate, ""
	}
	share := cmp.Or(map[string]int{classChange: changeShare, classStream: streamShare, classExport: exportShare}[class], 1)
	limit = max(limit/share, 1)
	full := max(max(s.key, s.user)/share, 1)
	wait := x.s.limits.callers.Take(rate.Caller{Name: x.who.by, Class: class}, limit, x.s.cfg.Now())
	if peer := x.who.region; peer != nil && wait == 0 { // a peer chooses the names of its users
		wait = x.s.limits.callers.Take(rate.Caller{Name: "region:" + peer.Name, Class: class}, peerCallers*limit, x.s.cfg.Now())
	}
	if x.bounded() && wait == 0 { // a tenant can create more keys
		wait = x.s.limits.callers.Take(rate.Caller{Name: "tenant:" + x.who.tenants[0], Class: class}, tenantCallers*full, x.s.cfg.Now())
	}
	if wait == 0 {
		return nil
	}
	x.s.limits.refused.WithLabelValues(caller, class).Inc()
	e := api.Errorf(api.CodeLimit, "rate limit exceeded: %s has sent this node too many %s requests", x.who.by, class).
		Allow("%d per minute", limit)
	if field == "" {
		e = e.Do("wait %v; this key has its own rate limit of %d", roundUp(wait), x.who.key.Rate)
	} else {
		e = e.Do("wait %v; an administrator can raise %s in the cluster configuration", roundUp(wait), field)
	}
	return limited(e, wait)
}

// stranger counts a request that came without a good key or session, and was
// refused with err; nil: it will be answered. Whoever sent too many is told so
// instead.
func (x *exchange) stranger(err error, class string) error {
	limit := x.settings().address
	counted := ""
	if class == classProbe { // all others count together
		counted = class
		limit *= strangersProbe
	}
	wait := x.s.limits.strangers.Take(rate.Stranger(x.peer(), counted), limit, x.s.cfg.Now())
	if wait == 0 {
		return err
	}
	x.s.limits.refused.WithLabelValues("address", class).Inc()
	e := api.Errorf(api.CodeLimit, "rate limit exceeded: too many unauthenticated requests from your address").
		Allow("%d per minute", limit).Do("wait %v, then send a valid API key, which has its own limit", roundUp(wait))
	return limited(e, wait)
}

func limited(e *api.Error, wait time.Duration) error {
	e.RetryAfter = int(roundUp(wait) / time.Second)
	return withStatus(http.StatusTooManyRequests, e)
}

// roundUp is whole seconds, and at least one.
func roundUp(d time.Duration) time.Duration {
	return max((d + time.Second - 1).Truncate(time.Second), time.Second)
}
