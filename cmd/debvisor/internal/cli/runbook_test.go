//go:build linux

package cli

import "testing"

func TestARunbookIsPlannedApprovedDiagnosedAndUndone(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create web --memory 64MiB")
	step := "name=grow increase=memory=64MiB up_to=memory=1GiB"
	if r := u.run(t, "runbook", "create", "grow", "--match", "rule=vm-down", "--step", step); r.status != 0 {
		t.Fatalf("got %+v", r)
	}
	u.says("__complete why runb", "runbook/")
	u.says("__complete history runbook/g", "runbook/grow")
	u.says("runbook list", "grow", "node-down")
	u.says("runbook show node-down", `runbook "node-down"`)
	u.says("runbook run grow vm/web --plan", "128MiB")
	u.says("proposal list -o json", "[]")
	u.decidesProposals(t)
	u.diagnosesWithoutAModel(t)
}
