package health_test

import (
	"strings"
	"testing"
)

func TestThePlanOfDisarmWarnsOfResetsWhileALeasedVMRuns(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	warns := func() bool {
		return strings.Contains(w.cli("cluster", "disarm", "a new switch", "--plan", "-o", "json"), `"watchdog_reset"`)
	}
	if warns() {
		t.Error("the plan warns without a leased VM")
	}
	protectWeb(w)
	if !warns() {
		t.Error("the plan does not warn")
	}
}
