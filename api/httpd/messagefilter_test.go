package httpd_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const noDeals = `{"inherits":["admin"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm","volume"],"labels":{"deal":"yes"}}]}`

func withMerger(t *testing.T) *server {
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/inner", `{"driver":"isolated","subnets":["10.87.0.0/24"]}`)
	s.want(201, "PUT", "/v1/firewalls/wall", `{}`)
	s.want(201, "PUT", "/v1/pools/fast", `{"driver":"dir","path":"/srv/fast"}`)
	s.want(201, "PUT", "/v1/volumes/merger-data", `{"pool":"fast","size_bytes":1048576,"labels":{"deal":"yes"}}`)
	s.want(201, "PUT", "/v1/volumes/open", `{"pool":"local","size_bytes":1048576}`)
	s.want(201, "PUT", "/v1/vms/merger", `{"cpus":1,"memory_bytes":134217728,"labels":{"deal":"yes"},
		"disks":[{"name":"root","volume":"open"}],
		"nics":[{"network":"inner","firewalls":["wall"],"mac":"52:54:00:00:00:07","addresses":["10.87.0.7"]}]}`)
	s.runOn("default/merger")
	return s
}

func TestARefusalNamesOnlyVisibleObjects(t *testing.T) {
	t.Parallel()
	s := withMerger(t)
	denied := s.asRole("no-deals", noDeals)
	vm := func(more string) string { return `{"name":"new","cpus":1,"memory_bytes":134217728,` + more + `}` }
	for _, r := range []struct{ method, path, body string }{
		{"DELETE", "/v1/networks/inner", ""},
		{"DELETE", "/v1/firewalls/wall", ""},
		{"DELETE", "/v1/pools/fast", ""},
		{"DELETE", "/v1/volumes/open", ""},
		{"POST", "/v1/vms", vm(`"nics":[{"network":"inner","mac":"52:54:00:00:00:07"}]`)},
		{"POST", "/v1/vms", vm(`"nics":[{"network":"inner","addresses":["10.87.0.7"]}]`)},
	} {
		for _, query := range []string{"", "?plan=true"} {
			if got := s.want(409, r.method, r.path+query, r.body, "If-Match", "*"); !bytes.Contains(got.body, []byte("merger")) {
				t.Errorf("%v%s: an admin gets no name: %s", r, query, got.body)
			}
			if got := denied(409, r.method, r.path+query, r.body, "If-Match", "*"); bytes.Contains(got.body, []byte("merger")) {
				t.Errorf("%v%s: %s", r, query, got.body)
			}
		}
	}
}

func TestARefusalHasItsCommandAsData(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/off", `{"cpus":1,"memory_bytes":134217728,"power":"off"}`)
	statuses := map[string]int{"/v1/vms/off/pause": 409, "/v1/jobs/none/execute": 404}
	for path, want := range map[string]api.Error{
		"/v1/vms/off/pause":     {Next: "start it: debvisor vm start off", Hint: "start it"}, // stored by Apply
		"/v1/jobs/none/execute": {Next: "see: debvisor job list"},
	} {
		var got api.Error
		if err := json.Unmarshal(s.want(statuses[path], "POST", path, "").body, &got); err != nil {
			t.Fatal(err)
		}
		if got.Next != want.Next || got.Hint != want.Hint || got.Command == nil || !strings.HasSuffix(got.Next, " "+
			strings.Join(got.Command.Words, " ")) {
			t.Errorf("%s: next %q, hint %q, command %v", path, got.Next, got.Hint, got.Command)
		}
	}
}

func TestARetriedRefusalHidesAnObjectThatIsGone(t *testing.T) {
	t.Parallel()
	s := withMerger(t)
	denied := s.asRole("no-deals", noDeals)
	headers := []string{"If-Match", "*", "Idempotency-Key", "delete-the-network"}
	denied(409, "DELETE", "/v1/networks/inner", "", headers...)
	if got := s.call("DELETE", "/v1/vms/merger", "", "If-Match", "*"); got.status >= 300 {
		t.Fatalf("got %s", got.body)
	}
	var snapshot bytes.Buffer
	if _, err := s.f.Snapshot().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := s.f.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	if got := denied(409, "DELETE", "/v1/networks/inner", "", headers...); bytes.Contains(got.body, []byte("merger")) {
		t.Errorf("got %s", got.body)
	}
}

func TestAnAlertIsHiddenWithItsObjects(t *testing.T) {
	t.Parallel()
	s := withMerger(t)
	s.want(201, "PUT", "/v1/alert_rules/lost", `{"event":"volume_lost"}`)
	denied := s.asRole("no-deals", noDeals)
	alert := func(kind, key string, objects ...string) api.Alert {
		return api.Alert{Rule: "lost", Subject: key, Kind: kind, Object: key, Objects: objects, Severity: api.SeverityWarning, Summary: key}
	}
	s.do(fsm.ChangeAlerts.Entry(fsm.AlertChanges{Fire: []api.Alert{
		alert(api.KindVolume, "default/open", "volume/default/"),
		alert(api.KindVolume, "default/merger-data"),
		alert(api.KindVolume, "default/deleted"),
		alert(api.KindNode, "node1", "vm/default/merger"),
	}}))
	var all, shown struct{ Items []api.Alert }
	s.want(200, "GET", "/v1/alerts", "").into(t, &all)
	denied(200, "GET", "/v1/alerts", "").into(t, &shown)
	if len(all.Items) != 4 || len(shown.Items) != 1 || shown.Items[0].Object != "default/open" {
		t.Errorf("of %d alerts, got %+v", len(all.Items), shown.Items)
	}
}

func TestAPlanOnlyCountsTheHiddenObjectsThatItChanges(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", `{"cpus":1,"memory_bytes":134217728,"disks":[{"name":"root","size_bytes":1048576}]}`)
	denied := s.asRole("no-volumes", `{"inherits":["admin"],"rules":[{"effect":"deny","verbs":["read"],"kinds":["volume"]}]}`)
	var whole, shown api.Plan
	s.want(200, "DELETE", "/v1/vms/web?plan=true", "", "If-Match", "*").into(t, &whole)
	denied(200, "DELETE", "/v1/vms/web?plan=true", "", "If-Match", "*").into(t, &shown)
	isVolume := func(c api.Change) bool { return c.Kind == api.KindVolume }
	if !slices.ContainsFunc(whole.Changes, isVolume) || slices.ContainsFunc(shown.Changes, isVolume) {
		t.Errorf("of %d changes, %d are shown", len(whole.Changes), len(shown.Changes))
	}
	counted := slices.ContainsFunc(shown.NoteDetails, func(n api.Note) bool { return n.Code == "hidden_changes" })
	if _, named := shown.Revisions["volume/default/web-root"]; named || !counted {
		t.Errorf("got %v and %v", shown.Revisions, shown.Notes)
	}
}

func TestAForwardStaysHiddenWhileItsVMIsInTheTrash(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.addNATGuests()
	s.want(201, "PUT", "/v1/forwards/ssh", `{"vm":"prod","ports":["tcp/20022"]}`)
	denied := s.asRole("no-prod", `{"inherits":["admin"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm"],"labels":{"env":"prod"}}]}`)
	if got := s.call("DELETE", "/v1/vms/prod", "", "If-Match", "*"); got.status >= 300 {
		t.Fatalf("got %s", got.body)
	}
	s.want(200, "GET", "/v1/forwards/ssh", "")
	denied(404, "GET", "/v1/forwards/ssh", "")
}

// onlyTheAdminFinds checks that an admin finds a word at each path, and that another reader does not.
func onlyTheAdminFinds(t *testing.T, s *server, other asker, word string, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if got := s.want(200, "GET", path, ""); !bytes.Contains(got.body, []byte(word)) {
			t.Errorf("%s: an admin gets no name: %s", path, got.body)
		}
		if got := other(200, "GET", path, ""); bytes.Contains(got.body, []byte(word)) {
			t.Errorf("%s names a hidden object: %s", path, got.body)
		}
	}
}

func TestAForwardDoesNotNameItsHiddenVMAfterAPurge(t *testing.T) {
	t.Parallel()
	for _, selector := range []string{`"labels":{"env":"prod"}`, `"names":["pro*"]`} {
		s := newServer(t)
		s.addNATGuests()
		s.want(201, "PUT", "/v1/alert_rules/lost", `{"event":"volume_lost"}`)
		s.want(201, "PUT", "/v1/forwards/ssh", `{"vm":"prod","ports":["tcp/20022"]}`)
		then := u(s.f.Index())
		s.do(fsm.ChangeAlerts.Entry(fsm.AlertChanges{Fire: []api.Alert{{Rule: "lost", Subject: "ssh", Kind: api.KindForward,
			Object: "default/ssh", Severity: api.SeverityWarning, Summary: "vm prod is stopped"}}}))
		denied := s.asRole("limited", `{"inherits":["admin"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm"],`+selector+`}]}`)
		s.want(204, "DELETE", "/v1/vms/prod", "", "If-Match", "*")
		if got := s.call("DELETE", "/v1/trash/"+api.TrashName(api.KindVM, "prod", s.f.Index()), ""); got.status >= 300 {
			t.Fatalf("got %s", got.body)
		}
		onlyTheAdminFinds(t, s, denied, "prod", "/v1/alerts", "/v1/history/forward/ssh", "/v1/why/forward/ssh",
			"/v1/diff/forward/ssh?from="+then, "/v1/forwards/ssh?at="+then, "/v1/forwards?at="+then)
		denied(204, "DELETE", "/v1/forwards/ssh", "", "If-Match", "*")
		onlyTheAdminFinds(t, s, denied, "prod", "/v1/alerts", "/v1/history/forward/ssh")
	}
}

func TestTheErrorOfATaskNamesOnlyVisibleObjects(t *testing.T) {
	t.Parallel()
	s := withMerger(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.runOn("default/web")
	denied := s.asRole("no-deals", noDeals)
	var restart api.Action
	denied(200, "POST", "/v1/vms/web/restart", "", "Idempotency-Key", "restart-the-vm").into(t, &restart)
	name := restart.Task.Name
	then := u(s.f.Index())
	s.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: name, Node: "node1", Epoch: 1}))
	s.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: name, Node: "node1", Epoch: 1, Attempt: 1, State: api.TaskFailed,
		Error: api.Errorf(api.CodeConflict, "vm merger has its address").Naming(api.KindVM, "default/merger")}))

	onlyTheAdminFinds(t, s, denied, "merger", "/v1/tasks", "/v1/tasks?at="+u(s.f.Index()), "/v1/tasks/"+name, "/v1/history/task/"+name,
		"/v1/diff/task/"+name+"?from="+then, "/v1/why/task/"+name, "/v1/why/vm/web")
	notices := denied(200, "GET", "/v1/notifications", "")
	retry := denied(200, "POST", "/v1/vms/web/restart", "", "Idempotency-Key", "restart-the-vm")
	for _, body := range [][]byte{notices.body, retry.body} {
		if !bytes.Contains(body, []byte(name)) || bytes.Contains(body, []byte("merger")) {
			t.Errorf("got %s", body)
		}
	}
}
