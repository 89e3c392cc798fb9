//go:build lab

package cluster_test

import (
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// nfsSwitchOutage outlasts the 43 s after which a supervisor of this site kills a frozen guest that its agent does not keep.
const nfsSwitchOutage = time.Minute

// keepsAFrozenGuestUntilItIsClaimed leaves peer leases on. The witness has no supervisor, so its agent gives the consent.
func (s *nfsSite) keepsAFrozenGuestUntilItIsClaimed() {
	s.setRevokeLocks("nas", false)
	turnOnPeerLeases(s.t, s.conn)
	// An emulated host can take a minute for its first start of QEMU, which would look like a wait for a lock.
	s.createGuest("first", s.hosts[1], "--pool nas")
	s.do("vm delete first --purge --yes")
	f := s.prepareFailover("peer", "nas")
	s.outlastsTheSwitch(f.from, f.vm)

	awaitAllGuarantors(s.t, s.conn)
	s.cutOff(f, "cluster")
	s.followFailover(f)
	s.wantBlocks(f.vm, 0, s.lastNumber(f.from, f.vm))
	killed := s.killedAt(f.from, f.vm)
	s.t.Logf("NOTE: only the cluster link lost, with peer leases: frozen guest killed at %.1f s, %s", killed.Sub(f.lost).Seconds(), f)
	if late := killed.Sub(f.expired); late > claimedKillWithin {
		s.t.Errorf("the frozen guest was killed %v after the expiry; want at most %v", late, claimedKillWithin)
	}
	if took := f.running.Sub(f.lost); took >= nfsServerLease {
		s.t.Errorf("%s runs after %v, which is no sooner than the server's lease could have ended", f.vm, took)
	}
	if attempts := s.revocations(f); len(attempts) > 0 {
		s.t.Errorf("the locks were revoked without the option: %+v", attempts)
	}
	f.from.connect("cluster")
	s.awaitLease(f.from, api.NodeLive)
}

func (s *nfsSite) outlastsTheSwitch(h *emulatedMachine, vm string) {
	before := s.instance(vm)
	// The cluster has no leader meanwhile, so these ask only the host.
	console := func() string { return s.consoleByID(h, before.Name) }
	actions := func() string { return h.run("grep ' vm=" + before.Name + " ' /var/lib/debvisor/supervisor.log") }
	earlier := actions()
	for _, host := range s.hosts {
		host.disconnect("cluster")
	}
	harness.Pause(nfsSwitchOutage - 15*time.Second)
	frozen := console()
	harness.Pause(15 * time.Second)
	if console() != frozen {
		s.t.Fatalf("%s writes without a lease", vm)
	}
	if during := strings.TrimPrefix(actions(), earlier); !strings.Contains(during, freezeLogged) || strings.Contains(during, killLogged) {
		s.t.Fatalf("want %s frozen and alive:\n%s", vm, during)
	}
	for _, host := range s.hosts {
		host.connect("cluster")
	}
	healed := time.Now()
	harness.Until(s.t, emulatedTimeout, vm+" resumes", func() (bool, string) {
		harness.Pause(time.Second)
		log := actions()
		if strings.Contains(log, killLogged) {
			s.t.Fatalf("%s was killed:\n%s", vm, log)
		}
		return console() != frozen, log
	})
	s.t.Logf("NOTE: a frozen guest on NFS writes again %.0f s after its switch is back", time.Since(healed).Seconds())
	s.awaitWrites(vm, nfsRing)
	s.wantOneRun(vm, before)
}

// killedAt is when a host's supervisor first killed a VM, by this machine's clock.
func (s *nfsSite) killedAt(h *emulatedMachine, vm string) time.Time {
	s.t.Helper()
	line := h.run("grep -m 1 '" + killLogged + ".* vm=" + s.instance(vm).Name + " ' /var/lib/debvisor/supervisor.log")
	at, err := time.Parse("time="+time.RFC3339, strings.Fields(line)[0])
	if err != nil {
		s.t.Fatal(err)
	}
	return at.Add(-s.clockOffset(h))
}
