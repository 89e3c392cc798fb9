package guest

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/internal/service/dns/wire"
)

const (
	dnsPort         = 53
	upstreamsMax    = 3 // as in resolv.conf(5)
	exchangeTimeout = 3 * time.Second
)

// intercept completes the answers that a stub resolver cannot use: neither it nor dnsmasq follows an alias or a delegation.
// Only the queries of a network with NAT ever leave the node.
func (l *listener) intercept(a server.Answer) server.Work {
	a.Response.SetFlags(wire.FlagRA)
	scope := l.scope.Load()
	z := scope.zones[a.Domain]
	var local dns.Msg
	if z == nil || local.Unpack(a.Response.Bytes()) != nil || local.Truncated {
		return nil
	}
	r := &relay{config: l.config, response: &local, edns: a.Request.EDNS, dnssec: a.Request.DNSSEC, bytesMax: a.BytesMax}
	nat := scope.network.Driver == api.NetworkNAT
	if nat && needsPublicAnswer(z, &local, r.dnssec && scope.signed[z.Domain]) {
		local.Answer = nil
		return func(ctx context.Context) []byte { return r.complete(ctx, local.Question[0].Name, l.config.Upstreams()) }
	}
	if target := unresolvedAlias(&local); target != "" {
		// dnsmasq knows where each name is answered, and refuses outside names on an isolated network.
		dnsmasq := netip.AddrPortFrom(api.Gateway(scope.network.Prefixes()[0]), dnsPort)
		return func(ctx context.Context) []byte { return r.complete(ctx, target, []netip.AddrPort{dnsmasq}) }
	}
	return nil
}

// needsPublicAnswer is true for a delegated name, and for the signatures and DS records that a validating guest needs.
func needsPublicAnswer(z *api.DNSZone, local *dns.Msg, signatures bool) bool {
	if !local.Authoritative {
		return true
	}
	question := local.Question[0]
	parentSide := question.Qtype == dns.TypeDS && dns.CanonicalName(question.Name) == z.Domain+"."
	return len(z.AllowQuery) == 0 && (parentSide || signatures)
}

// unresolvedAlias returns the name at which an answer ends without data or a denial. It is empty for a loop.
func unresolvedAlias(local *dns.Msg) string {
	recordType := local.Question[0].Qtype
	denied := len(local.Ns) > 0 && local.Ns[0].Header().Rrtype == dns.TypeSOA
	if len(local.Answer) == 0 || denied || recordType == dns.TypeCNAME || recordType == dns.TypeANY {
		return ""
	}
	alias, ok := local.Answer[len(local.Answer)-1].(*dns.CNAME)
	if !ok || slices.ContainsFunc(local.Answer, func(rr dns.RR) bool { return strings.EqualFold(rr.Header().Name, alias.Target) }) {
		return ""
	}
	return alias.Target
}

// relay is a response that another resolver completes.
type relay struct {
	config       *Config
	response     *dns.Msg
	edns, dnssec bool
	bytesMax     int
}

// complete appends the first usable answer for a name to the response. It returns nil if there is none.
func (r *relay) complete(ctx context.Context, name string, resolvers []netip.AddrPort) []byte {
	query := new(dns.Msg).SetQuestion(name, r.response.Question[0].Qtype).SetEdns0(server.UDPBytesMax, r.dnssec)
	query.CheckingDisabled = r.response.CheckingDisabled
	for _, resolver := range resolvers[:min(len(resolvers), upstreamsMax)] {
		reply, err := r.exchange(ctx, "udp", resolver, query)
		if err == nil && reply.Truncated {
			reply, err = r.exchange(ctx, "tcp", resolver, query)
		}
		if err == nil && (reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError) && sameQuestion(query, reply) {
			return r.merge(reply)
		}
	}
	return nil
}

func sameQuestion(query, reply *dns.Msg) bool {
	asked := query.Question[0]
	return len(reply.Question) == 1 && reply.Question[0].Qtype == asked.Qtype && strings.EqualFold(reply.Question[0].Name, asked.Name)
}

func (r *relay) merge(reply *dns.Msg) []byte {
	m := r.response
	m.Authoritative = false
	m.Rcode = reply.Rcode
	m.Answer = append(m.Answer, reply.Answer...)
	m.Ns = reply.Ns
	m.Extra = nil
	if r.edns {
		m.SetEdns0(server.UDPBytesMax, r.dnssec)
	}
	m.Truncate(r.bytesMax)
	packed, err := m.Pack()
	if err != nil {
		return nil
	}
	return packed
}

func (r *relay) exchange(ctx context.Context, transport string, resolver netip.AddrPort, query *dns.Msg) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	var conn net.Conn
	err := r.config.Within(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, transport, resolver.String())
		return err
	})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // the library ignores cancellation
	client := dns.Client{Timeout: exchangeTimeout}
	reply, _, err := client.ExchangeWithConnContext(ctx, query, &dns.Conn{Conn: conn})
	return reply, err
}

func hostResolvers() (resolvers []netip.AddrPort) {
	config, err := dns.ClientConfigFromFile("/etc/resolv.conf")
	if err != nil {
		return nil
	}
	for _, text := range config.Servers {
		if ip, err := netip.ParseAddr(text); err == nil {
			resolvers = append(resolvers, netip.AddrPortFrom(ip, dnsPort))
		}
	}
	return resolvers
}
