package secondary

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dns/server"
)

const (
	exchangeTimeout = 2 * time.Second
	attemptsMax     = 8 // combinations of source address and key for one message
	fudgeSeconds    = 300
)

// DialFunc connects to a secondary. A zero source address leaves the choice to the kernel.
type DialFunc func(from netip.Addr, to netip.AddrPort) (net.Conn, error)

func dialUDP(from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	return net.DialUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)), net.UDPAddrFromAddrPort(to))
}

// peer talks to one secondary. A zone does not say which key and source address the secondary expects, so the peer tries them in
// turn, and keeps the combination that worked.
type peer struct {
	config                    *Config
	address                   netip.AddrPort
	notifyChoice, queryChoice int
}

// round updates a report. Unless it sets Problem, it sets Serial.
func (p *peer) round(ctx context.Context, z *Zone, notify bool, report *service.DNSSecondaryReport) {
	defer panics.Catch(ctx)
	defer func() { report.CheckedAt = time.Now().UTC() }()
	if err := p.config.Check(p.address); err != nil {
		report.Problem = problemText(err)
		return
	}
	if notify {
		_, err := p.send(ctx, z, new(dns.Msg).SetNotify(z.Domain+"."), &p.notifyChoice)
		report.Notify = problemText(err)
	}
	serial, err := p.querySerial(ctx, z)
	report.Problem = problemText(err)
	if err == nil {
		report.Serial = &serial
	}
}

func (p *peer) querySerial(ctx context.Context, z *Zone) (uint32, error) {
	query := new(dns.Msg).SetQuestion(z.Domain+".", dns.TypeSOA)
	query.RecursionDesired = false
	reply, err := p.send(ctx, z, query, &p.queryChoice)
	if err != nil {
		return 0, err
	}
	for _, rr := range reply.Answer {
		if soa, ok := rr.(*dns.SOA); ok && reply.Authoritative && dns.CanonicalName(soa.Hdr.Name) == z.Domain+"." {
			return soa.Serial, nil
		}
	}
	return 0, errors.New("not authoritative for the zone")
}

func (p *peer) sources() (sources []netip.Addr) {
	to := p.address.Addr()
	for _, listen := range p.config.Listen {
		from := listen.Addr()
		if from.Is4() == to.Is4() && from.IsLoopback() == to.IsLoopback() && !from.IsUnspecified() {
			sources = append(sources, from)
		}
	}
	return append(sources, netip.Addr{})
}

// send tries the next combination at once after a refusal, and in the next round after a timeout.
func (p *peer) send(ctx context.Context, z *Zone, message *dns.Msg, choice *int) (reply *dns.Msg, err error) {
	sources := p.sources()
	keys := slices.DeleteFunc(slices.Clone(z.Keys), func(k server.Key) bool { return !k.Transfer || len(k.Secret) == 0 })
	keys = append(keys, server.Key{})
	choices := len(sources) * len(keys)
	for range min(choices, attemptsMax) {
		*choice %= choices
		reply, err = p.exchange(ctx, message.Copy(), sources[*choice%len(sources)], keys[*choice/len(sources)])
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) || reply != nil && reply.Rcode == dns.RcodeServerFailure {
			break
		}
		*choice++
		if isTimeout(err) || ctx.Err() != nil {
			break
		}
	}
	return reply, err
}

func (p *peer) exchange(ctx context.Context, message *dns.Msg, from netip.Addr, key server.Key) (*dns.Msg, error) {
	conn, err := p.config.Dial(from, p.address)
	if err != nil {
		return nil, err
	}
	hangUp := func() { _ = conn.Close() }
	defer hangUp()
	stop := context.AfterFunc(ctx, hangUp)
	defer stop()
	client := dns.Client{Timeout: exchangeTimeout}
	if key.Name != "" {
		client.TsigSecret = map[string]string{key.Name + ".": base64.StdEncoding.EncodeToString(key.Secret)}
		message.SetTsig(key.Name+".", dns.Fqdn(cmp.Or(key.Algorithm, dns.HmacSHA256)), fudgeSeconds, time.Now().Unix())
	}
	reply, _, err := client.ExchangeWithConnContext(ctx, message, &dns.Conn{Conn: conn})
	if reply != nil && reply.Rcode != dns.RcodeSuccess {
		return reply, fmt.Errorf("answered %s", cmp.Or(dns.RcodeToString[reply.Rcode], "with an unknown code"))
	}
	return reply, err
}

func isTimeout(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return ok && failure.Timeout()
}

// problemText omits the local port, which would change the text of a condition with every check.
func problemText(err error) string {
	if err == nil {
		return ""
	}
	if isTimeout(err) {
		return "no response"
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return api.CleanText(err.Error(), problemBytesMax)
}
