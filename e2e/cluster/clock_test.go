//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/falseclock"
)

// TestWallClocksThatJumpDoNotMoveTheCluster sets the wall clock of a node that follows, and
// then the leader's, an hour and a year ahead and back, while the cluster is written to.
// Writes go on, the cluster keeps its own time, people are told whose clock is wrong, and
// all is well once it is right. A leap second is nothing to tell, nor is a node in another
// time zone.
func TestWallClocksThatJumpDoNotMoveTheCluster(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * time.Hour
	c := harness.Start(t, harness.Options{})
	inAnotherZone(t, c, c.Nodes[0])
	clocks := map[*harness.Node]*falseclock.Clock{}
	for _, n := range c.Nodes {
		clocks[n] = falseclock.Of(t, n.PID())
	}
	load := harness.StartLoad(t, c, 4)
	load.Grow(20, time.Minute)
	for round, leads := range []bool{false, true} {
		for jump, by := range [][]time.Duration{{time.Hour, -year}, {-time.Hour, year}}[round] {
			n := c.Leader()
			if !leads {
				n = c.Others(n)[0]
			}
			clocks[n].Ahead(by)
			clockIsWrong(t, c, n, true)
			took := load.Grow(20, time.Minute)
			keepsItsTime(t, c, fmt.Sprintf("now-%d-%d", round, jump), fmt.Sprintf("with the clock of %s set %v ahead (it leads: %v)", n.Name, by, leads))
			t.Logf("the clock of %s was set %v ahead (it leads: %v): no write was acknowledged for %v", n.Name, by, leads, took)
			clocks[n].Ahead(0)
			clockIsWrong(t, c, n, false) // or the next one is not the only one
		}
	}
	for _, leap := range []time.Duration{time.Second, -time.Second} {
		n := c.Leader()
		clocks[n].Ahead(leap)
		took := load.Grow(20, time.Minute)
		keepsItsTime(t, c, fmt.Sprint("leap", leap), fmt.Sprintf("with a leap second of %v", leap))
		clockIsWrong(t, c, n, false)
		t.Logf("the clock of %s, which leads, was set %v ahead: no write was acknowledged for %v", n.Name, leap, took)
		clocks[n].Ahead(0)
	}
	acked := load.Stop()
	for _, n := range c.Nodes {
		n.Ready(time.Minute)
	}
	c.Converge(time.Minute)
	for _, n := range c.Nodes {
		c.Holds(c.Client(time.Minute, n), acked)
	}
}

// inAnotherZone starts a node anew where it is 14 hours later.
func inAnotherZone(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	n.Kill()
	n.Behind("env", "TZ=Pacific/Kiritimati")
	n.Start()
	n.Ready(time.Minute)
	clockIsWrong(t, c, n, false)
}

// clockIsWrong waits until the status of the cluster says so of a node, or no more.
func clockIsWrong(t *testing.T, c *harness.Cluster, n *harness.Node, wrong bool) {
	t.Helper()
	harness.Until(t, time.Minute, fmt.Sprintf("the status says that the clock of %s is wrong: %v", n.Name, wrong), func() (bool, string) {
		status, err := c.Leader().Status(5 * time.Second)
		if err != nil {
			return false, err.Error()
		}
		at := slices.IndexFunc(status.Members, func(m api.Member) bool { return m.Name == n.Name })
		return at >= 0 && strings.Contains(status.Members[at].Reason, "its clock ") == wrong, fmt.Sprintf("%+v", status.Members)
	})
}

// keepsItsTime writes something, which has to bear the true time.
func keepsItsTime(t *testing.T, c *harness.Cluster, name, when string) {
	t.Helper()
	began := time.Now()
	v, err := client.Resource[api.Tenant](c.Client(time.Minute), api.KindTenant).Put(context.Background(), &api.Tenant{Meta: api.Meta{Name: name}, Description: when})
	if err != nil {
		t.Fatalf("%s: %v", when, err)
	}
	if v.ModifiedAt.Before(began.Add(-5*time.Minute)) || v.ModifiedAt.After(time.Now().Add(5*time.Minute)) {
		t.Errorf("%s a write of %v is recorded as of %v", when, began.UTC(), v.ModifiedAt)
	}
}
