//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

// decidesProposals needs the runbook grow and the VM web.
func (u *user) decidesProposals(t *testing.T) {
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
}
