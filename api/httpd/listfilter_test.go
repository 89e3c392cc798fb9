package httpd_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestTasksAreListedByObjectVerbAndOutcome(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, vm := range []string{"web", "db"} {
		s.want(201, "PUT", "/v1/vms/"+vm, vmBody(vm))
		s.runOn("default/" + vm)
	}
	restart := func(vm, state string) string {
		var action api.Action
		s.want(200, "POST", "/v1/vms/"+vm+"/restart", "").into(t, &action)
		name := action.Task.Name
		if state != api.TaskPending {
			s.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: name, Node: "node1", Epoch: 1}))
			s.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: name, Node: "node1", Epoch: 1, Attempt: 1, State: state}))
		}
		return name
	}
	web := []string{restart("web", api.TaskFailed), restart("web", api.TaskDone)}
	db := []string{restart("db", api.TaskDone), restart("db", api.TaskFailed), restart("db", api.TaskPending)}
	for query, want := range map[string][]string{
		"unresolved=true":         db[1:],
		"object=vm/default/web":   web,
		"verb=" + api.TaskRestart: slices.Concat(web, db),
		"verb=vm.backup":          nil,
	} {
		var page struct{ Items []api.Task }
		s.want(200, "GET", "/v1/tasks?tenant=*&"+query, "").into(t, &page)
		var got []string
		for _, task := range page.Items {
			got = append(got, task.Name)
		}
		if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s: got %v, want %v", query, got, want)
		}
	}
	s.want(400, "GET", "/v1/tasks?unresolved=true&at=1", "")
	s.want(400, "GET", "/v1/vms?unresolved=true", "")
	s.want(400, "GET", "/v1/tasks?vm_id=1", "")
	s.want(200, "GET", "/v1/backups?vm_id=1", "")
	s.want(400, "GET", "/v1/tasks?unknown=true", "") // the panel recognizes an older release by this
}

func TestTheAuditSummaryHasTheNewestChangesByPeople(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.want(202, "POST", "/v1/apply", encode(t, large(600))) // its tasks stay pending
	s.want(200, "POST", "/v1/apply", encode(t, large(50)))
	s.runOn("default/web")
	got := s.want(200, "GET", "/v1/audit?summary=true&since=2h&limit=30", "")
	var page struct{ Items []api.Record }
	got.into(t, &page)
	if len(page.Items) < 3 || len(page.Items[0].Changes) != 50 || len(got.body) > 30_000 {
		t.Errorf("got %d bytes: %.3000s", len(got.body), got.body)
	}
	s.want(200, "GET", "/v1/audit?summary=true&limit=1", "").into(t, &page)
	if len(page.Items) != 1 {
		t.Errorf("got %d records", len(page.Items))
	}
}

func TestStatsAreLimitedToTheBusiestVMs(t *testing.T) {
	t.Parallel()
	var vms []api.VMStats
	for i, usage := range []api.VMUsage{{}, {CPUPercent: 9}, {CPUPercent: 1}, {MemoryRSSBytes: 9}, {DiskWriteRate: 9, NetSendRate: 9}} {
		vms = append(vms, api.VMStats{ID: fmt.Sprint(i), Tenant: "default", Name: fmt.Sprint("vm", i), Now: usage})
	}
	f := newFake(t)
	f.stats = fakeStats{vms: map[string][]api.VMStats{"node1": vms}}
	var got vmStatsList
	f.serve().want(200, "GET", "/v1/stats/vms?top=1", "").into(t, &got)
	if !slices.EqualFunc(got.Items, []string{"vm1", "vm3", "vm4"}, func(vm api.VMStats, name string) bool { return vm.Name == name }) {
		t.Errorf("got %+v", got.Items)
	}
}
