package cli

import (
	"strings"
	"testing"
)

func TestTheStartHintNamesTheSupervisorOfANodeWithAWatchdog(t *testing.T) {
	t.Parallel()
	const sim = "hypervisor = \"sim\"\n"
	for config, want := range map[string]bool{sim: false, sim + `sim { watchdog = "3s" }`: true} {
		if hint := startHint(writeFile(t, config)); strings.Contains(hint, "debvisor-supervisor") != want {
			t.Errorf("%s: got %s", config, hint)
		}
		if hint := startHintAfterJoin(writeFile(t, config)); strings.Count(hint, "debvisor-supervisor") != 1 {
			t.Errorf("%s: after a join, got %s", config, hint)
		}
	}
}
