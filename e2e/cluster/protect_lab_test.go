//go:build lab

package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestARunningRealGuestLeavesAndJoinsTheLease turns HA off and on under one QEMU process. Released, the guest writes through a
// cut that ends its node's lease. Protected, it is killed by the next one, and starts elsewhere.
func TestARunningRealGuestLeavesAndJoinsTheLease(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		s.makeSurvivor(guest)
		first := s.runs(0)
		qemu := qemuProcesses(first)
		setHA := func(mode, guard string) {
			t.Helper()
			t.Log(s.Must("vm", "set", "web", "--ha", mode).Stdout)
			s.counts()
			if is, now := s.runs(0), qemuProcesses(first); is.Guard != guard || len(now) != 1 || !slices.Equal(now, qemu) {
				t.Fatalf("with ha = %s, the VM is %+v in process %v, and was in %v", mode, is, now, qemu)
			}
		}
		setHA(api.HANone, "")
		s.Must("vm", "pause", "web")
		s.Must("vm", "resume", "web")
		setHA(api.HALease, api.HALease)
		s.Must("vm", "pause", "web")
		s.Must("vm", "resume", "web")
		setHA(api.HANone, "")

		s.lost = s.Node(first.Owner)
		host := s.index(s.lost)
		epoch := s.node(host).Epoch
		s.isolate(host)
		nodes := client.Resource[api.Node](s.asked(), api.KindNode)
		harness.Until(t, time.Minute, "the lease has expired", func() (bool, string) {
			n, _, err := nodes.Get(t.Context(), "", first.Owner, client.ReadOptions{})
			return err == nil && n.Lease != api.NodeLive, fmt.Sprint(n, err)
		})
		s.counts()
		s.heal(host)
		s.back(host, epoch)
		s.lost = nil

		setHA(api.HALease, api.HALease)
		s.watch = startWatch(t, first.Name)
		s.cutForLong(&figures{}, 0)
		if now := qemuProcesses(first); slices.Contains(now, qemu[0]) {
			t.Errorf("process %d has outlived its lease", qemu[0])
		}
	})
}
