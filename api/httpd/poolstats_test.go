package httpd_test

import (
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

type poolStatsList struct {
	Items   []api.PoolStats   `json:"items"`
	Missing []api.MissingNode `json:"missing"`
}

// measuredPool is the space of a pool at a minute, and in the minutes of points.
func measuredPool(total, used int64, minute int, points ...int) api.PoolUsage {
	at := func(minute int) time.Time { return time.Date(2026, 5, 1, 12, minute, 0, 0, time.UTC) }
	u := api.PoolUsage{At: at(minute), TotalBytes: total, UsedBytes: used, FreeBytes: total - used}
	for _, p := range points {
		u.Points = append(u.Points, api.PoolSpace{At: at(p), TotalBytes: total, UsedBytes: used, FreeBytes: total - used})
	}
	return u
}

// withPools is a cluster of three nodes, of which node3 hangs and has reported its pool before.
func withPools(t *testing.T) *server {
	t.Helper()
	f := newFake(t)
	f.stats = fakeStats{hangs: "node3", vms: map[string][]api.VMStats{"node1": {{Tenant: "default", Name: "web", Node: "node1"}}},
		pools: map[string]map[string]api.PoolUsage{
			"node1": {"local": measuredPool(1000, 600, 5, 3, 4, 5), "nfs": measuredPool(500, 100, 5, 3, 4, 5)},
			"node2": {"local": measuredPool(1000, 100, 5, 5), "nfs": measuredPool(500, 200, 6, 6)},
			"node3": {"local": measuredPool(1, 1, 1)},
		}}
	s := f.serve()
	s.want(201, "PUT", "/v1/pools/nfs", `{"driver":"dir","path":"/srv/nfs","shared":true}`)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	for name, id := range map[string]string{"node2": "00000002-0000-4000-8000-000000000000", "node3": "00000003-0000-4000-8000-000000000000"} {
		s.joined(name, id)
	}
	s.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: "00000003-0000-4000-8000-000000000000", Nonce: "n", Address: "127.0.0.1:7443"}))
	s.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: "node3", Epoch: 1, Pools: []api.PoolStatus{{Pool: "local", TotalBytes: 2000, FreeBytes: 1700}, {Pool: "nfs", Reason: "is not mounted"}}}))
	return s
}

func spaceIs(t *testing.T, got *api.PoolStats, total, used int64) {
	t.Helper()
	if got.TotalBytes != total || got.UsedBytes != used || got.FreeBytes != total-used || len(got.Nodes) != 3 {
		t.Errorf("got %+v, want %d with %d used on three nodes", got, total, used)
	}
}

// TestPoolsAreMeasuredByTheirNodes: what a node measured just now counts, and of one that
// hangs what it reported last.
func TestPoolsAreMeasuredByTheirNodes(t *testing.T) {
	t.Parallel()
	s := withPools(t)
	var all poolStatsList
	s.want(200, "GET", "/v1/stats/pools", "").into(t, &all)
	if len(all.Items) != 2 || len(all.Missing) != 1 || all.Missing[0].Node != "node3" {
		t.Fatalf("got %+v", all)
	}
	spaceIs(t, &all.Items[0], 4000, 1000)
	spaceIs(t, &all.Items[1], 500, 200) // as node2 saw it last
	if all.Items[0].Shared || !all.Items[1].Shared || !all.Items[0].Nodes[2].At.IsZero() || all.Items[0].Nodes[0].Points != nil {
		t.Errorf("got %+v", all.Items)
	}
}

func TestPoolsHaveALastHour(t *testing.T) {
	t.Parallel()
	s := withPools(t)
	var local, nfs api.PoolStats
	s.want(200, "GET", "/v1/pools/local/stats?window=10m&step=10s", "").into(t, &local)
	spaceIs(t, &local, 4000, 1000)
	if local.StepSeconds != 20 || len(local.Points) != 0 || len(local.Nodes[0].Points) != 3 || len(local.Nodes[1].Points) != 1 || len(local.Missing) != 1 {
		t.Errorf("got %+v", local)
	}
	s.want(200, "GET", "/v1/pools/nfs/stats?window=1h", "").into(t, &nfs)
	spaceIs(t, &nfs, 500, 200)
	minutes := []int{}
	for _, p := range nfs.Points {
		minutes = append(minutes, p.At.Minute())
	}
	if !slices.Equal(minutes, []int{3, 4, 5, 6}) || nfs.Nodes[0].Points != nil || nfs.Nodes[2].Reason != "is not mounted" {
		t.Errorf("a shared pool has one course: got %+v", nfs)
	}
	s.want(400, "GET", "/v1/pools/local/stats?window=2h", "")
}
