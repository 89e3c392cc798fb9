package httpd_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// fakeStats answers for every node, but not for those that hang or are broken.
type fakeStats struct {
	hangs  string
	broken string
	vms    map[string][]api.VMStats            // by node
	pools  map[string]map[string]api.PoolUsage // by node and pool
	asked  *atomic.Int64                       // times that a node was; nil: nobody counts
}

func (f fakeStats) reach(ctx context.Context, node string) error {
	switch node {
	case f.hangs:
		<-ctx.Done()
		return ctx.Err()
	case f.broken:
		return api.Errorf(api.CodeUnavailable, "node %s cannot be reached", node)
	}
	return nil
}

func (f fakeStats) Node(ctx context.Context, node string, q api.StatsQuery) (*api.NodeStats, error) {
	if f.asked != nil {
		f.asked.Add(1)
	}
	return &api.NodeStats{Node: node, CPUs: 4, StepSeconds: int(q.Step / time.Second), Points: make([]api.NodeUsage, q.Window/time.Minute)}, f.reach(ctx, node)
}

func (f fakeStats) VMs(ctx context.Context, node string) ([]api.VMStats, error) {
	return f.vms[node], f.reach(ctx, node)
}

func (f fakeStats) VM(ctx context.Context, node, id string, q api.StatsQuery) (*api.VMStats, error) {
	return &api.VMStats{ID: id, Node: node, StepSeconds: int(q.Step / time.Second)}, f.reach(ctx, node)
}

func (f fakeStats) Pools(ctx context.Context, node, pool string, q api.StatsQuery) (map[string]api.PoolUsage, error) {
	out := map[string]api.PoolUsage{}
	for name, u := range f.pools[node] {
		if u.Node = node; q.Window == 0 {
			u.Points = nil
		}
		if pool == "" || pool == name {
			out[name] = u
		}
	}
	return out, f.reach(ctx, node)
}

// joined adds a node to the fake cluster.
func (s *server) joined(name, id string) {
	s.tb.Helper()
	s.do(fsm.CreateToken.Entry(fsm.TokenCreate{Name: "token-" + name, Hash: httpd.HashSecret(secret), Expires: time.Now().Add(time.Hour)}))
	s.do(fsm.JoinNode.Entry(fsm.NodeJoin{ID: id, Name: name, Address: "127.0.0.1:7444", TokenHash: httpd.HashSecret(secret), Witness: strings.HasPrefix(name, "witness")}))
}

type vmStatsList struct {
	Items   []api.VMStats     `json:"items"`
	Missing []api.MissingNode `json:"missing"`
}

func TestStatsOfVMsAreOfOneTenantUnlessAllAreAskedFor(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.stats = fakeStats{vms: map[string][]api.VMStats{"node1": {{Tenant: "other", Name: "db"}, {Tenant: "default", Name: "web"}, {Tenant: "default", Name: "app"}}}}
	s := f.serve()
	s.want(201, "PUT", "/v1/tenants/other", `{}`)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.want(201, "PUT", "/v1/vms/app", vmBody("app"))
	for query, want := range map[string]string{"": "app web ", "?tenant=other": "db ", "?tenant=*": "app web db "} {
		var vms vmStatsList
		s.want(200, "GET", "/v1/stats/vms"+query, "").into(t, &vms)
		got := ""
		for _, v := range vms.Items {
			got += v.Name + " "
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", query, got, want)
		}
	}
}

func TestStatsOfOneObject(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.want(409, "GET", "/v1/vms/web/stats", "")
	s.runOn("default/web")
	var vm api.VMStats
	s.want(200, "GET", "/v1/vms/web/stats?window=1h", "").into(t, &vm)
	if vm.Node != "node1" || vm.StepSeconds != 60 || vm.ID == "" {
		t.Errorf("got %+v", vm)
	}
	var node api.NodeStats
	s.want(200, "GET", "/v1/nodes/node1/stats?window=10m&step=30s", "").into(t, &node)
	if node.StepSeconds != 30 || len(node.Points) != 10 {
		t.Errorf("got %+v", node)
	}
	for _, path := range []string{"/v1/vms/none/stats", "/v1/nodes/none/stats", "/v1/pools/none/stats"} {
		s.want(404, "GET", path, "")
	}
	for _, path := range []string{"/v1/vms/web/stats?window=2h", "/v1/vms/web/stats?step=1s", "/v1/nodes/node1/stats?window=x"} {
		s.want(400, "GET", path, "")
	}
}

func TestPoolsAddUpUnlessTheyAreShared(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.joined("node2", "00000002-0000-4000-8000-000000000000")
	s.want(201, "PUT", "/v1/pools/nfs", `{"driver":"dir","path":"/srv/nfs","shared":true}`)
	for node, id := range map[string]string{"node1": nodeID, "node2": "00000002-0000-4000-8000-000000000000"} {
		s.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: id, Nonce: "n", Address: "127.0.0.1:7443"}))
		s.do(fsm.ReportNode.Entry(fsm.NodeReport{Node: node, Epoch: 1, Pools: []api.PoolStatus{
			{Pool: "local", TotalBytes: 1000, FreeBytes: 400}, {Pool: "nfs", TotalBytes: 500, FreeBytes: 500}}}))
	}
	for pool, want := range map[string][3]int64{"local": {2000, 1200, 800}, "nfs": {500, 0, 500}} {
		var got api.PoolStats
		s.want(200, "GET", "/v1/pools/"+pool+"/stats", "").into(t, &got)
		if [3]int64{got.TotalBytes, got.UsedBytes, got.FreeBytes} != want || len(got.Nodes) != 2 || got.Nodes[0].Node != "node1" {
			t.Errorf("%s: got %+v, want %v", pool, got, want)
		}
	}
}

// TestAStreamBringsWhatNodesMeasure: with the rights that the caller has for each of it, and
// nothing but figures.
func TestAStreamBringsWhatNodesMeasure(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	var key api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"viewer","tenants":["default"]}`).into(t, &key)
	const paths = "/v1/events?figures=%2Fv1%2Fstats%2Fnodes&figures=%2Fv1%2Fvms%2Fnothere%2Fstats%3Fwindow%3D1h"
	for _, who := range []string{httpd.FormatKey("root", secret), key.Key} {
		direct := s.call("GET", "/v1/stats/nodes", "", "Authorization", "Bearer "+who)
		stream, _ := s.events(t.Context(), paths, "Authorization", "Bearer "+who)
		for _, want := range []string{
			fmt.Sprintf(`figures {"path":"/v1/stats/nodes","status":%d,`, direct.status), `figures {"path":"/v1/vms/nothere/stats?window=1h","status":404,`,
		} {
			if e := next(t, stream); !strings.HasPrefix(e, want) {
				t.Errorf("got %s, want %s", e, want)
			}
		}
	}
	for _, path := range []string{"/v1/secrets/db/value", "https://elsewhere/v1/stats/nodes", "//elsewhere/v1/stats/nodes", "/v1/nodes", "%"} {
		s.want(400, "GET", "/v1/events?figures="+url.QueryEscape(path), "")
	}
}
