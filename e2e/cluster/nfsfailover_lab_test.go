//go:build lab

package cluster_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// nfsFailover is the record of one failover. Its times are reported, and decide no test.
type nfsFailover struct {
	vm        string
	from, to  *emulatedMachine
	epoch     uint64        // of the old host
	predicted time.Duration // by simulate, from the loss until the VM runs; 0: not asked
	delegated bool          // the old host had a write delegation
	reports   []stateReport // of the new owner
	launches  []time.Time   // of QEMU on the new owner; the last one succeeded

	lost, expired, leaseEnd, running time.Time
}

type stateReport struct{ state, reason string }

func (f *nfsFailover) String() string {
	since := func(at time.Time) float64 { return at.Sub(f.lost).Seconds() }
	text := fmt.Sprintf("node expired at %.1f s, server's lease due at %.0f s, QEMU launched at %.1f s (launch %d), running at %.1f s",
		since(f.expired), since(f.leaseEnd), since(f.launches[len(f.launches)-1]), len(f.launches), since(f.running))
	if f.predicted > 0 {
		text += fmt.Sprintf("; simulate predicted %.1f s", f.predicted.Seconds())
	}
	return fmt.Sprintf("%s; write delegation: %t", text, f.delegated)
}

// prepareFailover starts a protected VM on node1.
func (s *nfsSite) prepareFailover(vm, pool string) *nfsFailover {
	f := &nfsFailover{vm: vm, from: s.hosts[0], to: s.hosts[1]}
	s.createGuest(vm, f.from, "--ha lease --pool "+pool)
	s.do("vm set " + vm + " --restart-attempts 2")
	s.awaitCondition(api.KindVM, vm, api.EventHANotReady, api.ConditionOK)
	s.do("simulate --kill " + f.from.name)
	fates, err := s.conn.Simulate(s.t.Context(), api.DefaultTenant, []string{f.from.name}, false)
	at := slices.IndexFunc(fates, func(fate api.Fate) bool { return fate.VM == api.Key(api.DefaultTenant, f.vm) && fate.Survives })
	if at < 0 {
		s.t.Fatalf("simulate does not restart %s: %+v (%v)", f.vm, fates, err)
	}
	f.predicted = fates[at].After
	return f
}

func (s *nfsSite) cutOff(f *nfsFailover, links ...string) {
	f.epoch = s.node(f.from).Epoch
	f.from.disconnect(links...)
	f.lost = time.Now()
	f.delegated = s.hasDelegation(f.from)
}

// followFailover waits until the VM runs on the other host. It must get there without a failure and without a restart attempt.
func (s *nfsSite) followFailover(f *nfsFailover) {
	s.t.Helper()
	f.leaseEnd = s.leaseEnd(f.from)
	s.awaitLease(f.from, api.NodeFenced)
	f.expired = time.Now()
	s.poll(f.vm+" runs on "+f.to.name, func() (bool, string) {
		i := s.instance(f.vm)
		report := stateReport{i.State, i.Reason}
		if i.Owner == f.to.name && !slices.Contains(f.reports, report) {
			f.reports = append(f.reports, report)
			s.t.Logf("after %.1f s: %s: %s", time.Since(f.lost).Seconds(), i.State, i.Reason)
		}
		if i.GivenUp != nil {
			s.t.Fatalf("%s has used all its restart attempts: %+v", f.vm, i.GivenUp)
		}
		return i.Owner == f.to.name && i.State == api.InstanceRunning, fmt.Sprintf("%+v", i)
	})
	f.running = time.Now()
	f.launches = s.launches(f.to, f.vm)
	if slices.ContainsFunc(f.reports, func(r stateReport) bool { return r.state == api.InstanceFailed }) {
		s.t.Errorf("%s has failed on its way: %q", f.vm, f.reports)
	}
	if restarts := s.instance(f.vm).Restarts; restarts != 0 {
		s.t.Errorf("%s has used %d restart attempts", f.vm, restarts)
	}
}

func (s *nfsSite) awaitLease(h *emulatedMachine, lease string) {
	s.t.Helper()
	s.poll(h.name+" is "+lease, func() (bool, string) {
		now := s.node(h).Lease
		return now == lease, now
	})
}

// setRevokeLocks waits until the hosts are ready for a revocation, if it turns the option on.
func (s *nfsSite) setRevokeLocks(pool string, on bool) {
	s.t.Helper()
	row, _, err := client.Resource[api.Pool](s.conn, api.KindPool).Get(s.t.Context(), "", pool, client.ReadOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	if row.RevokeLocks != on {
		s.do(fmt.Sprintf("pool set %s --revoke-locks=%t", pool, on))
	}
	if !on {
		return
	}
	for _, h := range s.hosts {
		s.poll("the locks of "+h.name+" can be revoked", func() (bool, string) {
			mount := s.node(h).PoolMount(pool)
			return mount.Heartbeat && mount.RevokeObstacle == "" && mount.LockTimeout == nfsServerLease, fmt.Sprintf("%+v", mount)
		})
	}
}

// revocations are the attempts to revoke the locks that the lost host had at this failover.
func (s *nfsSite) revocations(f *nfsFailover) []api.LockRevocation {
	return slices.DeleteFunc(s.node(f.from).Revocations, func(r api.LockRevocation) bool { return r.Epoch != f.epoch })
}
