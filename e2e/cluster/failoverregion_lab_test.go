//go:build lab

package cluster_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestARealGuestFailsOverAndBack has a guest write numbered records in one region, and read them in the other.
func TestARealGuestFailsOverAndBack(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	tiny, l := lab.TinyGuestFor(t), lab.StartLibvirt(t, 2)
	start := func(i int, name string, args ...string) *backedUp {
		c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), name),
			Args: append(args, "--region", name, "--libvirt-socket", l.Sockets()[i])})
		return &backedUp{guests: &guests{Cluster: c, t: t, lab: l, conn: c.Client(20 * time.Second)}}
	}
	east, west := start(0, "east", "--image", "tiny="+tiny.Disk), start(1, "west")
	has := func(g *backedUp, records int) {
		t.Helper()
		g.booted(t)
		for n := 1; n <= records; n++ {
			g.asks(fmt.Sprintf("dd if=/dev/vda bs=512 skip=%d count=1|tr a-z A-Z", lineOffset(n)/512), fmt.Sprint("LINE-", n))
		}
	}
	move := func(g *backedUp, args ...string) {
		t.Helper()
		var run api.Failover
		decode(t, g.Must(append(args, "--yes", "-o", "json")...), &run)
		t.Logf("%s to %s: RTO %v; %+v", run.Mode, run.To, run.Took, run.Steps)
	}
	pairDCs(t, east.Cluster, west.Cluster)
	east.Must("apply", "-f", firstVM(t))
	east.booted(t)
	east.write(1)
	east.Must("vm", "replicate", "web", "--to", "west")
	east.Must("replication", "sync", "web")
	east.write(2)
	east.Must("replication", "sync", "web")
	move(east, "failover", "test", "web")
	east.write(3)
	move(east, "failover", "execute", "web", "--to", "west")
	has(west, 3)
	west.write(4)
	west.Must("replication", "sync", "web")
	west.write(5)
	move(west, "failover", "back", "web")
	has(east, 5)
}
