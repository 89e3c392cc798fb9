package httpd_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestARunbookMatchesThePresentLabels(t *testing.T) {
	t.Parallel()
	r := newRemedy(t)
	r.want(200, "PATCH", "/v1/vms/db", `{"labels":{"app":null,"env":"prod"}}`)
	r.want(201, "PUT", "/v1/runbooks/fix", `{"match":{"rule":"busy","app":"db"},`+automatic+`"steps":[`+restartStep+","+growStep+`]}`)
	r.settle(0)
	if all := r.proposals(); len(all) > 0 {
		t.Fatalf("the VM has lost the label, but got %+v", all[0])
	}
	r.want(200, "PATCH", "/v1/runbooks/fix", `{"match":{"app":null,"env":"prod"}}`)
	r.settle(0)
	r.newest(api.ProposalRunning)
	r.want(200, "PATCH", "/v1/vms/db", `{"labels":{"env":"test"}}`)
	r.finishTasks()
	r.newest(api.ProposalFailed)
	r.sized("db", 1, 1)
}

func TestAnEndedProposalCancelsItsQueuedWork(t *testing.T) {
	t.Parallel()
	for _, step := range []string{restartStep, `{"name":"dump","job":"dump"}`} {
		for _, state := range []string{api.ProposalRejected, api.ProposalFailed} {
			r := newRemedy(t)
			r.want(201, "PUT", "/v1/jobs/dump", `{"guest":{"command":["true"],"vms":{"app":"db"}}}`)
			r.book(automatic, step)
			path := "/v1/proposals/" + r.newest(api.ProposalRunning).Name
			if body := r.want(200, "GET", path+"/detail", "").body; !strings.Contains(string(body), "waits for its") {
				t.Errorf("got %s", body)
			}
			if state == api.ProposalRejected {
				r.want(200, "POST", path+"/reject", `{}`)
			}
			r.settle(api.StepTimeout + time.Minute)
			got := r.newest(state).Steps[0]
			task := fsm.Tasks.Get(r.f.Read(), got.Task)
			run := fsm.JobRuns.Get(r.f.Read(), got.Run)
			canceled := task != nil && task.State == api.TaskCancelled || run != nil && run.State == api.RunCancelled
			if !canceled || got.State == api.RunLost {
				t.Errorf("%s: got %+v, %+v and %+v", state, got, task, run)
			}
		}
	}
}

func TestAProposalDoesNotRestartAPausedVM(t *testing.T) {
	t.Parallel()
	r := newRemedy(t)
	r.book("", restartStep)
	r.approve(r.want, 200)
	r.want(200, "POST", "/v1/vms/db/pause", "")
	r.settle(0)
	if step := r.newest(api.ProposalFailed).Steps[0]; step.Index != 0 {
		t.Errorf("got %+v", step)
	}
	r.want(409, "POST", "/v1/runbooks/fix/run", `{"kind":"vm","name":"db"}`)
}

func TestARunbookNeedsAUnitForASize(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, step := range []string{`"increase":{"memory":"512"}`, `"set":{"memory":"2048"}`, `"increase":{"disk.root.size":"10"}`} {
		s.want(400, "PUT", "/v1/runbooks/fix", runbookBody("", `{"name":"grow",`+step+`}`))
	}
}

func TestADenyRuleHidesTheAlertsOfItsVM(t *testing.T) {
	t.Parallel()
	r := newRemedy(t)
	for role, rules := range map[string]string{
		"pager": `{"rules":[{"verbs":["*"],"kinds":["alert"]},{"effect":"deny","verbs":["*"],"kinds":["vm"],"names":["other"]}]}`,
		"no-db": `{"inherits":["operator"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm"],"labels":{"app":"db"}}]}`,
	} {
		body := r.asRole(role, rules)(200, "GET", "/v1/alerts", "").body
		if strings.Contains(string(body), "default/db") != (role == "pager") {
			t.Errorf("%s reads %s", role, body)
		}
	}
}
