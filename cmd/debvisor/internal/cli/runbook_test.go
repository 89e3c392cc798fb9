//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestARunbookIsPlannedApprovedDiagnosedAndUndone(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 64MiB")
	step := "name=grow increase=memory=64MiB up_to=memory=1GiB"
	if r := u.run(t, "runbook", "create", "grow", "--match", "rule=vm-down", "--step", step); r.status != 0 {
		t.Fatalf("got %+v", r)
	}
	u.says("runbook list", "grow", "node-down")
	u.says("runbook show node-down", `runbook "node-down"`)
	u.says("runbook run grow vm/web --plan", "128 MiB")
	u.says("proposal list -o json", "[]")
	reaches := func(line, state string) string {
		t.Helper()
		var p api.Proposal
		decodeJSON(t, u.must(line+" -o json"), &p)
		if p.State != state {
			t.Fatalf("%s: got %+v, want %s", line, p, state)
		}
		return p.Name
	}
	reaches("proposal reject --yes "+reaches("runbook run grow vm/web", api.ProposalPending), api.ProposalRejected)
	name := reaches("runbook run grow vm/web", api.ProposalPending)
	reaches("proposal approve --plan "+name, api.ProposalPending)
	if r := u.run(t, "proposal", "approve", name, "--revision", "1"); r.status != statusConflict {
		t.Errorf("a stale revision: got %+v", r)
	}
	reaches("proposal approve --yes vm/web", api.ProposalDone)
	u.says("diagnose vm/web -o wide", "proposal "+name, "64 MiB to 128 MiB")
	reaches("proposal undo --yes vm/web", api.ProposalUndone)

	var d api.Diagnosis
	decodeJSON(t, u.must("diagnose vm/web --model -o json"), &d)
	if len(d.Facts) == 0 || d.Model.Error == "" {
		t.Errorf("without a model: got %+v", d)
	}
}
