package update_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/dns/lib/dnstext"
	"github.com/debvisor/debvisor/internal/service/dns/loader"
	"github.com/debvisor/debvisor/internal/service/dns/server"
	"github.com/debvisor/debvisor/internal/service/dns/statetest"
	"github.com/debvisor/debvisor/internal/service/dns/update"
)

// cluster has a node without keys that relays to the leader.
type cluster struct {
	*statetest.Cluster
	t             *testing.T
	relay         *update.Relay
	leader        *update.Committer
	beforePropose func()
	relayed       int
	id            uint16
}

func start(t *testing.T) *cluster {
	c := &cluster{Cluster: statetest.New(t), t: t}
	c.elect()
	c.relay = update.NewRelay(update.RelayConfig{Keys: func(string) []server.Key { return nil },
		Await: func(context.Context, string, uint64) {},
		Send: func(ctx context.Context, client netip.Addr, raw []byte) (update.Result, error) {
			c.relayed++
			return c.leader.Commit(ctx, client, raw), nil
		}})
	return c
}

func (c *cluster) elect() {
	c.leader = update.NewCommitter(update.Config{State: c.State(), CatchUp: func(context.Context) error { return nil },
		Secret: loader.Secrets(c.Secret).TSIG, Logger: c.Log(), Propose: func(ctx context.Context, e fsm.Entry) (fsm.Outcome, error) {
			if c.beforePropose != nil {
				c.beforePropose()
				c.beforePropose = nil
			}
			return c.Propose(ctx, e)
		}})
}

// message reads steps of the form "VERB HOST TYPE [VALUE]", separated by commas.
func (c *cluster) message(script, key string) []byte {
	m := new(dns.Msg).SetUpdate(statetest.Domain + ".")
	verbs := map[string]func([]dns.RR){"add": m.Insert, "remove": m.Remove, "clear": m.RemoveRRset, "equals": m.Used, "has": m.RRsetUsed,
		"lacks": m.RRsetNotUsed}
	for step := range strings.SplitSeq(script, ", ") {
		words := strings.SplitN(step, " ", 4)
		var rr dns.RR = &dns.ANY{}
		if len(words) == 4 {
			var err error
			rr, err = dns.NewRR(". " + words[2] + " " + words[3])
			if err != nil {
				c.t.Fatal(err)
			}
		}
		*rr.Header() = dns.RR_Header{Name: strings.ToUpper(dnstext.Absolute(words[1], statetest.Domain)) + ".",
			Rrtype: dns.StringToType[words[2]], Ttl: 300}
		verbs[words[0]]([]dns.RR{rr})
	}
	return c.sign(m, key)
}

func (c *cluster) sign(m *dns.Msg, key string) []byte {
	c.id++
	m.Id = c.id
	raw, _, err := dns.TsigGenerate(m.SetTsig("KEY.", dns.HmacSHA256, 60000, time.Now().Unix()), key, "", false)
	if err != nil {
		c.t.Fatal(err)
	}
	return raw
}

func (c *cluster) send(raw []byte) string {
	var reply dns.Msg
	if err := reply.Unpack(c.relay.Handle(c.t.Context(), netip.IPv6Loopback(), raw)); err != nil {
		return err.Error()
	}
	return dns.RcodeToString[reply.Rcode]
}

func (c *cluster) stored() string {
	var sets []string
	for r := range fsm.DNSRecords.All(c.State().Read()) {
		sets = append(sets, fmt.Sprint(r.Host, " ", r.Type, r.Values))
	}
	return strings.Join(sets, ", ")
}

func (c *cluster) expect(raw []byte, rcode, stored string) {
	c.t.Helper()
	if got := c.send(raw); got != rcode || c.stored() != stored {
		c.t.Errorf("got %s and %q, want %s and %q", got, c.stored(), rcode, stored)
	}
}

func TestUpdatesFollowRFC2136(t *testing.T) {
	const same = "a MX[10 mail]"
	for _, test := range []struct{ script, rcode, stored string }{
		{"add a MX 20 B.test.", "NOERROR", "a MX[10 mail 20 b.test.]"},
		{"add a MX 10 MAIL.shop.test.", "NOERROR", same},
		{"remove a MX 10 mail.shop.test.", "NOERROR", ""},
		{"remove a MX 11 mail.shop.test., clear b A", "NOERROR", same},
		{"add a CNAME b.test.", "NOERROR", same},
		{"clear a ANY, add a CNAME b.test., add a CNAME c.test., add a A 192.0.2.1", "NOERROR", "a CNAME[c.test.]"},
		{`clear a MX, add a TXT "A;b" "c"`, "NOERROR", `a TXT["A;b" "c"]`},
		{"equals a MX 10 mail.shop.test., has @ SOA, has web A, lacks b ANY, clear a MX", "NOERROR", ""},
		{"equals a MX 10 mail.shop.test., equals a MX 20 b.test., clear a MX", "NXRRSET", same},
		{"has a A, clear a MX", "NXRRSET", same},
		{"has b ANY, clear a MX", "NXDOMAIN", same},
		{"lacks a MX, clear a MX", "YXRRSET", same},
		{"lacks web ANY, clear a MX", "YXDOMAIN", same},
		{"clear a MX, add other.test. A 192.0.2.1", "NOTZONE", same},
		{"add x.sub A 192.0.2.1", "NOTZONE", same},
		{"clear a MX, add b A", "FORMERR", same},
		{`clear a MX, add a CAA 0 issue "a\\b"`, "NOERROR", `a CAA[0 issue "a\\b"]`},
		{"clear a AXFR", "FORMERR", same},
		{"clear @ ANY, clear @ NS", "NOERROR", same},
		{"clear a MX, add @ NS b.test.", "REFUSED", same},
		{"clear web A", "REFUSED", same},
		{"clear web A, add web A 192.0.2.1", "NOERROR", same + ", web A[192.0.2.1]"},
	} {
		t.Run(test.script, func(t *testing.T) {
			c := start(t)
			c.Add("a", "MX", "10 mail")
			c.Must(fsm.DNSZones.Put(&api.DNSZone{Meta: statetest.Named("sub"), Domain: "sub.shop.test"}))
			c.Must(fsm.Networks.Put(&api.Network{Meta: statetest.Named("lan"), Driver: api.NetworkNAT, Subnets: []string{"10.80.0.0/24"}}))
			c.Must(fsm.VMs.Put(&api.VM{Meta: statetest.Named("web"), CPUs: 1, MemoryBytes: 64 * api.MiB, NICs: []api.NIC{{Network: "lan"}}}))
			c.Edit(func(z *api.DNSZone) { z.Networks = []string{"lan"} })
			serial := c.ZoneState().Serial
			c.expect(c.message(test.script, statetest.Key), test.rcode, test.stored)
			if raised := c.ZoneState().Serial != serial; raised == (test.stored == same) {
				t.Errorf("the serial was raised: %t", raised)
			}
		})
	}
}

func TestARepeatedMessageChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		const added = "a A[192.0.2.1]"
		ineffective := c.message("clear a A", statetest.Key)
		add := c.message("lacks a A, add a A 192.0.2.1", statetest.Key)
		c.expect(ineffective, "NOERROR", "")
		c.expect(add, "NOERROR", added)
		c.expect(add, "NOERROR", added)
		c.expect(ineffective, "NOERROR", added)
		c.expect(c.message("clear a A", statetest.Key), "NOERROR", "")
		c.elect()
		binary.BigEndian.PutUint16(add, 999) // the signature does not cover the ID
		c.expect(add, "NOERROR", "")
		<-time.After(server.ClockSkewMax + time.Second)
		c.expect(add, "NOTAUTH", "")
	})
}

func TestAConcurrentChangeIsTakenIntoAccount(t *testing.T) {
	for script, want := range map[string][2]string{
		"add a A 192.0.2.2":            {"NOERROR", "a A[192.0.2.1 192.0.2.2]"},
		"lacks a A, add a A 192.0.2.2": {"YXRRSET", "a A[192.0.2.1]"},
	} {
		c := start(t)
		c.beforePropose = func() { c.Add("a", "A", "192.0.2.1") }
		c.expect(c.message(script, statetest.Key), want[0], want[1])
	}
	c := start(t)
	c.beforePropose = func() { c.StoreKey("bmV3") }
	c.expect(c.message("add a A 192.0.2.1", statetest.Key), "REFUSED", "")
	c.expect(c.message("add a A 192.0.2.1", statetest.Key), "NOTAUTH", "")
}

func TestWrongKeysReachNeitherTheLogNorOftenTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t)
		index := c.State().Index()
		for range 1000 {
			c.send(c.message("add a A 192.0.2.1", "d3Jvbmc="))
		}
		if c.relayed > 200 || c.State().Index() != index {
			t.Errorf("%d messages were relayed, and %d logged", c.relayed, c.State().Index()-index)
		}
	})
}

func FuzzEveryAcceptedRecordCanBeServed(f *testing.F) {
	f.Add(dns.TypeA, uint16(dns.ClassINET), uint32(1<<31), []byte{192, 0, 2, 1})
	f.Add(dns.TypeMX, uint16(dns.ClassINET), uint32(0), []byte{0, 10})
	f.Add(dns.TypeTXT, uint16(dns.ClassINET), uint32(0), []byte("\x04\"\n\xff\\"))
	f.Add(dns.TypeSVCB, uint16(dns.ClassNONE), uint32(0), []byte{0, 1, 0})
	f.Fuzz(func(t *testing.T, recordType, class uint16, ttl uint32, data []byte) {
		c := start(t)
		c.send(data)
		m := new(dns.Msg).SetUpdate(statetest.Domain + ".")
		header := dns.RR_Header{Name: "a.shop.test.", Rrtype: recordType, Class: class, Ttl: ttl}
		m.Ns = []dns.RR{&dns.RFC3597{Hdr: header, Rdata: fmt.Sprintf("%.4000x", data)}}
		c.send(c.sign(m, statetest.Key))
		for r := range fsm.DNSRecords.All(c.State().Read()) {
			if _, err := dnstext.Parse(statetest.Domain, api.DNSSet{Host: r.Host, Type: r.Type, Values: r.Values}); err != nil {
				t.Errorf("%s: %v", c.stored(), err)
			}
		}
	})
}
