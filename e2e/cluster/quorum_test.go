//go:build e2e

package cluster_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestANodeThatStartsAloneTrustsNoOldLease(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	alone := c.Node("node1")
	c.Must("vm", "create", "web", "--disk", "4MiB", "--node", "node1")
	c.Must("vm", "create", "db", "--disk", "4MiB", "--node", "node2")
	for _, n := range c.Others(alone) {
		n.Kill()
	}
	harness.Until(t, time.Minute, "web is stopped on its node, which also saves the state", func() (bool, string) {
		r := harness.Run(t, nil, "local", "vm", "stop", "web", "--config", alone.ConfigFile())
		return r.Status == 0, r.String()
	})
	alone.Kill()
	alone.Start()
	var q *api.Quorum
	harness.Until(t, time.Minute, "it knows its VM", func() (bool, string) {
		var err error
		q, err = c.Client(10*time.Second, alone).Quorum(t.Context())
		return err == nil && len(q.Guests) == 1, "it does not"
	})
	if !q.Lost || q.Reachable != 1 || q.Voters != 3 || q.StateTime.IsZero() || q.Guests[0].State != api.InstanceStopped {
		t.Errorf("got %+v", q)
	}
	status, err := alone.Status(10 * time.Second)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range status.Members {
		self := m.Name == alone.Name
		if m.Healthy != self || m.Unreachable() == self || !self && !strings.Contains(m.Reason, m.Address) {
			t.Errorf("got %+v", m)
		}
	}
	blamed := slices.ContainsFunc(status.Attention, func(a api.Attention) bool { return a.Kind == api.KindNode && a.Object == alone.Name })
	if blamed || status.Protection != nil || status.Allocation.VMsRunning != 0 {
		t.Errorf("got %+v", status)
	}
}
