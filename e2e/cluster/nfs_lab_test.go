//go:build lab

package cluster_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestTwoHostsShareAnNFSServer(t *testing.T) {
	lab.Require(t)
	programs, err := lab.FetchNFSHost(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	harness.Isolated(t, func(t *testing.T) {
		s := startNFSSite(t, programs)
		s.scenario("Lifecycle", s.keepsDataThroughItsLifecycle)
		s.scenario("Selftest", s.passesTheSelftest)
		s.scenario("UnsafeMounts", s.warnsOfUnsafeMounts)
		s.scenario("PowerLossWaits", s.waitsForTheLeaseAfterAPowerLoss)
		s.scenario("PowerLossRevokes", s.revokesLocksAfterAPowerLoss)
		s.scenario("OldRecall", s.waitsForADelegationThatReadersPass)
		s.scenario("WriteInFlight", s.dropsAWriteInFlight)
		s.scenario("ClusterLinkLost", s.sparesAHostThatReachesTheServer)
		s.scenario("LocksLost", s.recoversAVMThatLostItsLocks)
		s.scenario("ServerRestart", s.survivesARestartOfTheServer)
		s.scenario("PeerLeases", s.keepsAFrozenGuestUntilItIsClaimed) // last, because it changes the cluster
	})
}

func (s *nfsSite) keepsDataThroughItsLifecycle() {
	from, to := s.hosts[0], s.hosts[1]
	s.createGuest("web", from, "--pool manual --ha lease")
	acknowledged := s.lastNumber(from, "web")
	s.do("vm migrate web --to " + to.name + " --timeout 10m")
	s.wantBlocks("web", 0, acknowledged)

	beforeSnapshot := s.lastNumber(to, "web")
	s.do("vm snapshot create web first")
	afterSnapshot := s.lastNumber(to, "web")
	s.do("backup-store create vault --node node1 --url /srv/backups --recovery-key-out " + s.Dir + "/vault.key")
	beforeBackup := s.lastNumber(to, "web")
	s.do("backup create web --store vault --name full")
	s.server.run("find /var/lib/debvisor/srv/backups -type f | grep -q .")
	s.awaitWrites("web", nfsRing)

	s.do("vm set web --node " + to.name)
	s.do("vm stop web --no-force=false")
	earlier := len(s.numbers("web"))
	s.do("vm snapshot revert web first --yes")
	s.do("vm start web")
	s.wantBlocks("web", earlier, beforeSnapshot)
	if first := s.numbers("web")[earlier]; first > afterSnapshot+2 { // one block may have been written, but not yet printed
		s.t.Errorf("the guest continues at block %d, but the snapshot ends before block %d", first, afterSnapshot+2)
	}
	s.do("vm stop web --no-force=false")

	s.do("backup restore full --name copy --start --yes")
	s.wantBlocks("copy", 0, beforeBackup)
}

func (s *nfsSite) survivesARestartOfTheServer() {
	s.setRevokeLocks("nas", true)
	s.createGuest("mail", s.hosts[0], "--pool nas --ha lease")
	before := s.instance("mail")
	s.server.cutPower()
	s.server.powerOn()
	s.server.await("true")
	booted := time.Now()
	s.awaitWrites("mail", 2)
	s.t.Logf("NOTE: the guest writes again %.0f s after the NFS server has booted", time.Since(booted).Seconds())
	s.awaitWrites("mail", nfsRing)
	s.wantOneRun("mail", before)
	// The host has reclaimed its locks, so they still keep the other host off the disk.
	s.hosts[1].run("ls /srv/nas/volumes/*.qcow2 | xargs -n 1 qemu-img info 2>&1 | grep 'Failed to get.* lock'")
}

func (s *nfsSite) passesTheSelftest() {
	// A witness takes no upload. The command exits with 1, because the hosts have neither KVM nor VXLAN.
	table, _ := s.attempt("selftest", "--addr", "10.9.0.1:7443", "--pool", "manual")
	for _, check := range []string{"locks", "pool manual", "migration", "cleanup"} {
		rows := regexp.MustCompile(`(?m)^`+check+`\b.*$`).FindAllString(table, -1)
		if len(rows) == 0 || slices.ContainsFunc(rows, func(row string) bool { return !strings.Contains(row, "  ok ") }) {
			s.t.Errorf("the check %q has not passed: %q", check, rows)
		}
	}
}

func (s *nfsSite) warnsOfUnsafeMounts() {
	// Over NFS 3, QEMU cannot test the locks of a base image that it may only read, so that guest has an empty disk.
	s.mountUnsafely("nfs3", "hard,vers=3")
	s.wantUnsafe("nfs3")

	s.mountUnsafely("soft", "soft")
	s.wantUnsafe("soft")
}

func (s *nfsSite) mountUnsafely(pool, options string) {
	for _, h := range s.hosts {
		h.run("mount-export " + pool + " " + options)
	}
	hasText(s.t, s.do(fmt.Sprintf("pool create %s --path /srv/%[1]s --shared", pool)), "warning: ")
}

// wantUnsafe checks a pool, and removes it.
func (s *nfsSite) wantUnsafe(name string) {
	s.t.Helper()
	for _, h := range s.hosts {
		s.poll("pool "+name+" is unsafe on "+h.name, func() (bool, string) {
			mount := s.node(h).PoolMount(name)
			return mount.Unsafe != "", fmt.Sprintf("%+v", mount)
		})
	}
	s.awaitCondition(api.KindPool, name, api.EventPoolMountUnsafe, api.ConditionFailing)
	refused := harness.Run(s.t, s.Env, "volume", "create", name, "--pool", name, "--size", "8MiB")
	hasText(s.t, refused.String(), "accepts no new volumes")
	s.poll("the pool is empty and deleted", func() (bool, string) {
		result := harness.Run(s.t, s.Env, "pool", "delete", name, "--yes")
		return result.Status == 0, result.String()
	})
	for _, h := range s.hosts {
		h.await("umount /srv/" + name)
	}
}

func (s *nfsSite) waitsForTheLeaseAfterAPowerLoss() {
	s.setRevokeLocks("nas", false)
	f := s.losesPower("slow", "nas")
	s.wantWaitForLock(f)
	if attempts := s.revocations(f); len(attempts) > 0 {
		s.t.Errorf("the locks were revoked without the option: %+v", attempts)
	}
	s.t.Logf("NOTE: power loss without --revoke-locks: %s", f)
}

func (s *nfsSite) wantWaitForLock(f *nfsFailover) {
	s.t.Helper()
	waited := slices.ContainsFunc(f.reports, func(r stateReport) bool {
		return r.state == api.InstanceStarting && strings.Contains(r.reason, "lock")
	})
	if !waited {
		s.t.Errorf("the VM was never starting with a reason about its lock: %q", f.reports)
	}
}

func (s *nfsSite) revokesLocksAfterAPowerLoss() {
	s.setRevokeLocks("manual", true)
	f := s.losesPower("fast", "manual")
	s.wantRevocation(f)
	s.t.Logf("NOTE: power loss with --revoke-locks: %s", f)
}

func (s *nfsSite) wantRevocation(f *nfsFailover) {
	s.t.Helper()
	s.poll("the revocation has ended", func() (bool, string) {
		attempts := s.revocations(f)
		if len(attempts) != 1 || attempts[0].By != f.to.name || attempts[0].Error != "" {
			s.t.Fatalf("want one successful revocation by %s: %+v", f.to.name, attempts)
		}
		return !attempts[0].EndedAt.IsZero(), fmt.Sprint(attempts)
	})
}

func (s *nfsSite) losesPower(vm, pool string) *nfsFailover {
	f := s.prepareFailover(vm, pool)
	// A guest without its storage acknowledges nothing more, so the last number is exact.
	s.cutOff(f, "cluster", "storage")
	acknowledged := s.lastNumber(f.from, vm)
	f.from.cutPower()
	s.followFailover(f)
	s.wantBlocks(vm, 0, acknowledged)
	return f
}

// waitsForADelegationThatReadersPass has the server recall a write delegation before the host's power fails. Linux admits readers 45
// seconds into a recall, which is before the failover begins, but QEMU would block until the server's lease ends.
func (s *nfsSite) waitsForADelegationThatReadersPass() {
	s.setRevokeLocks("nas", false)
	f := &nfsFailover{vm: "recalled", from: s.hosts[0], to: s.hosts[1]}
	s.whileAgentIsSuspended(f.to, func() {
		s.createGuest(f.vm, f.from, "--pool nas --ha lease")
		f.from.disconnect("storage")
		f.to.run("head -c 1 /srv/nas/volumes/*.qcow2 >/dev/null 2>&1 &")
	})
	harness.Pause(5 * time.Second) // so that the recall is old enough when the node expires
	s.cutOff(f, "cluster")
	if !f.delegated {
		s.t.Fatalf("%s has no write delegation", f.from.name)
	}
	acknowledged := s.lastNumber(f.from, f.vm)
	f.from.cutPower()
	s.followFailover(f)
	s.wantBlocks(f.vm, 0, acknowledged)
	s.wantWaitForLock(f)
	if len(f.launches) != 1 {
		s.t.Errorf("QEMU was launched %d times", len(f.launches))
	}
	s.t.Logf("NOTE: power loss during the recall of a delegation: %s", f)
}

// dropsAWriteInFlight cuts off a new VM while it still has a write delegation. Its locks are then local, so a killed QEMU exits at
// once, and leaves its write in the kernel.
func (s *nfsSite) dropsAWriteInFlight() {
	s.setRevokeLocks("nas", true)
	f := &nfsFailover{vm: "stale", from: s.hosts[0], to: s.hosts[1]}
	f.from.expectsReset = true
	s.whileAgentIsSuspended(f.to, func() { // or it would recall the delegation when it next measures the volumes
		s.createGuest(f.vm, f.from, "--pool nas --ha lease")
		s.cutStorageDuringAWrite(f.from, f.vm)
	})
	s.cutOff(f, "cluster")
	acknowledged := s.lastNumber(f.from, f.vm)
	s.followFailover(f)
	s.wantBlocks(f.vm, 0, acknowledged)
	s.awaitNumber(f.vm, acknowledged+2+nfsRing) // the block in flight now has a later number

	outcome := "was reset by its watchdog"
	if !f.from.isOff() {
		outcome = "was not reset"
		f.from.connect(s.links...)
		f.from.await("touch /srv/nas/.returned; rm /srv/nas/.returned") // the write in flight is ahead of this in the connection
	} else if strings.Contains(f.from.stopped, "Kernel panic") { // foreign text: Linux
		s.t.Fatal(f.from.stopped)
	}
	before := s.instance(f.vm)
	s.awaitWrites(f.vm, nfsRing)
	s.wantOneRun(f.vm, before)
	s.t.Logf("NOTE: cut off with a write in flight, the old host %s: %s", outcome, f)
	s.wantRevocation(f)
}

func (s *nfsSite) whileAgentIsSuspended(h *emulatedMachine, run func()) {
	defer s.awaitLease(h, api.NodeLive)
	defer h.run("kill -CONT $(cat /run/agent.pid)")
	h.run("kill -STOP $(cat /run/agent.pid)")
	run()
}

func (s *nfsSite) cutStorageDuringAWrite(h *emulatedMachine, vm string) {
	harness.Until(s.t, emulatedTimeout, vm+" hangs in a write", func() (bool, string) {
		h.disconnect("storage")
		harness.Pause(3 * time.Second)
		console := s.console(h, vm)
		if strings.HasSuffix(console, "\n") {
			return true, ""
		}
		h.connect("storage")
		s.awaitWrites(vm, 2)
		return false, "it hung in a read"
	})
}

func (s *nfsSite) sparesAHostThatReachesTheServer() {
	s.setRevokeLocks("nas", true)
	s.createGuest("plain", s.hosts[0], "--pool nas")
	f := s.prepareFailover("leased", "nas")
	before := s.instance("plain")
	s.cutOff(f, "cluster")
	s.followFailover(f)
	s.wantBlocks(f.vm, 0, s.lastNumber(f.from, f.vm))

	wanted := s.lastNumber(f.from, "plain") + nfsRing
	harness.Until(s.t, emulatedTimeout, "the VM without HA keeps writing", func() (bool, string) {
		harness.Pause(2 * time.Second)
		last := s.lastNumber(f.from, "plain")
		return last >= wanted, fmt.Sprint(last)
	})
	if attempts := s.revocations(f); len(attempts) > 0 {
		s.t.Errorf("the locks of a host that reaches the server were revoked: %+v", attempts)
	}
	f.from.connect("cluster")
	s.awaitLease(f.from, api.NodeLive)
	s.awaitWrites("plain", 2)
	s.wantOneRun("plain", before)
	s.t.Logf("NOTE: only the cluster link lost: %s", f)
}

// recoversAVMThatLostItsLocks lets the server drop a host's state, as it does when another client asks for one of its expired locks.
// The failover of an HA VM would do that too, but the watchdog might then reset the host.
func (s *nfsSite) recoversAVMThatLostItsLocks() {
	h, other := s.hosts[0], s.hosts[1]
	s.createGuest("lone", h, "--pool nas")
	h.run("flock /srv/nas/.held sh -c 'touch /tmp/held; exec sleep 1d' >/dev/null 2>&1 & echo $! >/tmp/holder")
	h.await("rm /tmp/held")
	h.disconnect("cluster", "storage")
	other.await("flock --nonblock /srv/nas/.held rm /srv/nas/.held")
	s.server.await("[ -z " + serverClient(h) + " ]")
	earlier := s.numbersIn(s.console(h, "lone"))
	h.connect("cluster", "storage")
	h.run("kill $(cat /tmp/holder)")

	condition := s.awaitCondition(api.KindVM, "lone", api.EventVMLocksLost, api.ConditionFailing)
	s.t.Logf("%s\n%+v", condition.Reason, condition.Advice)
	if condition.Advice.Parts == nil {
		s.t.Fatal("the advice has no command")
	}
	if _, status := s.attempt(condition.Advice.Parts.Words...); status != 0 {
		s.t.Fatalf("the advised command exits with %d", status)
	}
	s.wantBlocks("lone", len(earlier), slices.Max(earlier))
}
