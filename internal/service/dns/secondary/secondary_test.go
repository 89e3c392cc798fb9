package secondary_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dns/secondary"
	"github.com/debvisor/debvisor/internal/service/dns/server"
)

// No socket is opened: these only select the behavior of the fake.
const (
	working   = "127.0.0.1:1"
	silent    = "127.0.0.1:2"
	forbidden = "127.0.0.1:3"
)

// fake is a secondary without keys. A NOTIFY makes it load the serial that is available.
type fake struct {
	*secondary.Monitor
	serial, available, dials atomic.Uint32
	down                     atomic.Bool
}

func start(t *testing.T) *fake {
	f := &fake{}
	f.Monitor = secondary.New(secondary.Config{Dial: f.dial, Check: func(to netip.AddrPort) error {
		if to.String() == forbidden {
			return errors.New("private")
		}
		return nil
	}})
	t.Cleanup(f.Close)
	return f
}

func (f *fake) dial(_ netip.Addr, to netip.AddrPort) (net.Conn, error) {
	f.dials.Add(1)
	near, far := net.Pipe()
	if to.String() == working && !f.down.Load() {
		go f.serve(&dns.Conn{Conn: far})
	}
	return near, nil
}

func (f *fake) serve(conn *dns.Conn) {
	request, err := conn.ReadMsg()
	if request == nil {
		return
	}
	reply := new(dns.Msg).SetReply(request)
	reply.Authoritative = true
	switch {
	case err != nil:
		reply.Rcode = dns.RcodeNotAuth
	case request.Opcode == dns.OpcodeNotify:
		f.serial.Store(f.available.Load())
	default:
		reply.Answer = []dns.RR{&dns.SOA{Hdr: dns.RR_Header{Name: "shop.test.", Rrtype: dns.TypeSOA},
			Ns: ".", Mbox: ".", Serial: f.serial.Load()}}
	}
	_ = conn.WriteMsg(reply)
}

func (f *fake) change(serial, available uint32) {
	f.available.Store(available)
	f.Set(secondary.Zone{Domain: "shop.test", Serial: serial, Secondaries: []string{working},
		Keys: []server.Key{{Name: "key", Secret: []byte("secret"), Transfer: true}}})
}

func (f *fake) after(span time.Duration) service.DNSSecondaryReport {
	<-time.After(span)
	synctest.Wait()
	return append(f.Report("shop.test"), service.DNSSecondaryReport{})[0]
}

func TestNotifyFallsBackToUnsignedAndIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		f.change(1, 1)
		if got := f.after(time.Second); !got.Healthy() || *got.Serial != 1 {
			t.Fatalf("at first: %+v", got)
		}
		f.down.Store(true)
		f.change(2, 2)
		if got := f.after(time.Hour); got.Healthy() || *got.Serial != 1 || f.dials.Load() > 300 {
			t.Fatalf("while it is down, after %d messages: %+v", f.dials.Load(), got)
		}
		f.down.Store(false)
		if got := f.after(time.Minute); !got.Healthy() || *got.Serial != 2 {
			t.Fatalf("after its return: %+v", got)
		}
	})
}

func TestOnlyASecondaryThatStopsFollowingIsOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		for serial := range uint32(100) {
			f.change(serial+1, serial)
			if got := f.after(time.Second); !got.Healthy() {
				t.Fatalf("one serial behind a busy zone: %+v", got)
			}
		}
		for _, available := range []uint32{99, 5000} {
			f.change(101, available)
			if got := f.after(2 * time.Minute); !got.Overdue {
				t.Errorf("stuck at %d: %+v", available, got)
			}
		}
	})
}

func TestSilentSecondariesDoNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		f.change(1, 1)
		f.after(time.Second)
		for i := range 200 {
			f.Set(secondary.Zone{Domain: fmt.Sprint(i, ".test"), Secondaries: []string{silent}})
		}
		f.change(2, 2)
		if got := f.after(time.Second); *got.Serial != 2 {
			t.Errorf("it has serial %d", *got.Serial)
		}
	})
}

func TestForbiddenAndRemovedSecondariesGetNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := start(t)
		f.change(1, 1)
		f.after(time.Second)
		f.dials.Store(0)
		f.Set(secondary.Zone{Domain: "shop.test", Secondaries: []string{forbidden}})
		if got := f.after(time.Hour); got.Problem == "" || f.dials.Load() != 0 {
			t.Errorf("%d messages: %+v", f.dials.Load(), got)
		}
	})
}
