package httpd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// actions lists each record of a search as its operation and first subject.
func actions(t *testing.T, s *server, query string) (all []string) {
	t.Helper()
	var page struct{ Items []api.TaggedRecord }
	s.want(200, "GET", "/v1/audit?"+query, "").into(t, &page)
	for _, r := range page.Items {
		first := r.Subjects[0]
		line := fmt.Sprintln(r.Op, r.Code, first.Kind, first.Name, first.Action, first.FormerName, first.Task, len(r.Subjects)+r.SubjectsMore)
		all = append(all, strings.Join(strings.Fields(line), " "))
	}
	return all
}

func TestTheAuditLogFindsTheActionsOnAnObjectByItsName(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.want(201, "PUT", "/v1/vms/web2", vmBody("web2"))
	s.want(200, "POST", "/v1/vms/web/rename", `{"to":"payroll"}`)
	s.want(403, "DELETE", "/v1/vms/payroll", "", "Authorization", s.key(t, "ci", api.RoleViewer))
	s.want(403, "DELETE", "/v1/vms/web2", "", "Authorization", s.key(t, "other", api.RoleViewer))
	n.tell(s.fake)
	s.runOn("default/payroll")
	s.want(200, "POST", "/v1/vms/payroll/restart", "")
	s.want(204, "DELETE", "/v1/vms/payroll", "", "If-Match", "*")
	s.want(200, "POST", "/v1/apply", encode(t, large(50)))

	renamed := "vm.rename vm payroll rename web 1"
	for query, want := range map[string][]string{
		"name=web": {"vm.put vm web create 1", renamed},
		"name=payroll&kind=vm": {renamed, "access.note vm payroll delete 1", "task.submit vm payroll vm.restart 1",
			"vm.delete vm payroll delete 1"},
		"name=payroll&verb=vm.delete&outcome=done": {"vm.delete vm payroll delete 1"},
		"name=payroll&limit=1":                     {renamed},
		"name=payroll&kind=volume":                 nil,
		"name=n-0049":                              {"apply network n-0049 create 50"},
	} {
		if got := actions(t, s, query); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", query, got, want)
		}
	}
	var history struct{ Items []api.HistoryItem }
	s.want(200, "GET", "/v1/history/vm/web", "").into(t, &history)
	if got := history.Items[0].Subject; got == nil || got.Name != "payroll" || got.FormerName != "web" {
		t.Errorf("the history of the former name ends with %+v", got)
	}
}
