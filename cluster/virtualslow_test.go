//go:build !race

package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
)

func (n *node) hasEnded() bool {
	select {
	case <-n.ended:
		return true
	default:
		return false
	}
}

func TestVirtualASlowWriteEndsNeitherAFollowerNorASingleNode(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		inBubble(t, size, 1, nil, func(v *virtual) {
			leader, _ := v.leadFirst()
			n := v.nodes[size-1]
			stall := func(d time.Duration) {
				v.disks[n.name].takes(d)
				leader.Raft().Barrier(time.Second)
				<-time.After(30 * time.Second)
				v.disks[n.name].takes(0)
				if n.hasEnded() || n.WriteProblem() == nil {
					v.t.Errorf("%d nodes, during the write: ended: %v; problem: %v", size, n.hasEnded(), n.WriteProblem())
				}
				<-time.After(35 * time.Second)
			}
			stall(45 * time.Second)
			if n.hasEnded() || n.WriteProblem() != nil {
				v.t.Fatalf("%d nodes, after the write: ended: %v; problem: %v", size, n.hasEnded(), n.WriteProblem())
			}
			v.must(n, tenant("after"))
			stall(70 * time.Second)
			if !n.hasEnded() {
				v.t.Errorf("%d nodes: the node runs on with a hung disk", size)
			}
		})
	}
}

// An install ends by emptying the log.
func TestVirtualASlowSnapshotInstallSucceeds(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, 1, func(_ string, cfg *cluster.Config) { cfg.TrailingEntries = 5 }, func(v *virtual) {
		leader, others := v.leadFirst()
		late := others[0]
		v.crash(late)
		for i := range 20 {
			v.must(leader, tenant(fmt.Sprint("t", i)))
		}
		if err := leader.Snapshot(v.t.Context()); err != nil {
			v.t.Fatal(err)
		}
		v.disks[late.name].slowDeletion.Store(int64(40 * time.Second))
		v.boot(late)
		<-time.After(time.Minute)
		out := v.must(leader, tenant("after"))
		<-time.After(time.Second)
		if late.hasEnded() || late.State().Index() < out.Index || late.Installs() != 1 {
			v.t.Errorf("ended: %v; at index %d of %d after %d installs", late.hasEnded(), late.State().Index(), out.Index, late.Installs())
		}
	})
}

func TestVirtualLeasesAreRenewedWhileASlowStartAdvances(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, 1, nil, func(v *virtual) {
		advance, renewals := v.nodes[0].BeginOpening()
		for range 5 {
			<-time.After(8 * time.Second)
			advance()
		}
		if renewals.Err() != nil {
			v.t.Error("a start that advances was given up")
		}
		select {
		case <-renewals.Done():
		case <-time.After(time.Hour):
			v.t.Error("a start that hangs keeps its lease")
		}
	})
}
