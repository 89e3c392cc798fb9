//go:build e2e

package httpd_test

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestStatsSayWhichNodesAreMissing(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.stats = fakeStats{hangs: "node2", broken: "node3", vms: map[string][]api.VMStats{"node1": {{Tenant: "default", Name: "web", Node: "node1"}}}}
	s := f.serve()
	for name, id := range map[string]string{"node2": "00000002-0000-4000-8000-000000000000", "node3": "00000003-0000-4000-8000-000000000000", "witness1": "00000004-0000-4000-8000-000000000000"} {
		s.joined(name, id)
	}
	began := time.Now()
	var nodes struct {
		Items   []api.NodeStats   `json:"items"`
		Missing []api.MissingNode `json:"missing"`
	}
	s.want(200, "GET", "/v1/stats/nodes", "").into(t, &nodes)
	if took := time.Since(began); took < api.StatsNodeTimeout || took > api.StatsNodeTimeout+patience {
		t.Errorf("a node that hangs was waited for %v", took)
	}
	if len(nodes.Items) != 1 || nodes.Items[0].Node != "node1" || len(nodes.Missing) != 2 ||
		nodes.Missing[0].Node != "node2" || !strings.Contains(nodes.Missing[0].Reason, "2s") || nodes.Missing[1].Reason != "node node3 cannot be reached" {
		t.Errorf("got %+v", nodes)
	}
	var vms vmStatsList
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.want(200, "GET", "/v1/stats/vms?node=node1", "").into(t, &vms)
	if len(vms.Items) != 1 || len(vms.Missing) != 0 {
		t.Errorf("got %+v", vms)
	}
	s.want(404, "GET", "/v1/stats/vms?node=witness1", "")
	s.want(404, "GET", "/v1/stats/vms?node=none", "")
}

// TestManyWhoLookAskANodeOnce: each question goes to another machine.
func TestManyWhoLookAskANodeOnce(t *testing.T) {
	t.Parallel()
	const freshFor, callers = 2 * time.Second, 40
	var asked atomic.Int64
	f := newFake(t)
	f.stats = fakeStats{asked: &asked}
	s := f.serve()
	began := time.Now()
	for range callers {
		s.want(200, "GET", "/v1/stats/nodes", "")
	}
	if got, most := asked.Load(), 1+int64(time.Since(began)/freshFor); got == 0 || got > most {
		t.Errorf("the node was asked %d times, want %d at most", got, most)
	}
}

// TestNobodyQueuesBehindANodeThatHangs: everybody learns after the same time that it
// does, however many ask.
func TestNobodyQueuesBehindANodeThatHangs(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	var asked atomic.Int64
	f.stats = fakeStats{hangs: "node2", asked: &asked}
	s := f.serve()
	s.joined("node2", "00000002-0000-4000-8000-000000000000")
	began := time.Now()
	var all sync.WaitGroup
	for range 20 {
		all.Go(func() {
			if a := s.call("GET", "/v1/nodes/node2/stats", ""); a.status != 503 || !strings.Contains(string(a.body), "did not answer within 2s") {
				t.Errorf("got %d %s", a.status, a.body)
			}
		})
	}
	all.Wait()
	if took, n := time.Since(began), asked.Load(); took > 2*api.StatsNodeTimeout+patience || n > 3 {
		t.Errorf("it took %v, and the node was asked %d times", took, n)
	}
}
