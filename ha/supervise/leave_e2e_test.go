//go:build e2e

package supervise_test

import (
	"testing"
)

// TestAGuestThatMovesIsNeverFrozen: its hypervisor could let it go on.
func TestAGuestThatMovesIsNeverFrozen(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.run("a", 7)
	r.leave("a", 7)
	before := g.heard()
	r.until("it is gone", func() bool { return !r.exists(g) && r.count() == 0 })
	if after := g.heard(); after != before {
		t.Errorf("it was told %q and then %q, want nothing more", before, after)
	}
}
