package cli

import (
	"strings"
	"testing"
)

func TestTopLevelHelpIsShortAndHelpAllIsComplete(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{}, {"--help"}, {"help"}} {
		got := runIn(t, nil, args...).out
		if n := strings.Count(got, "\n"); n > 60 || !strings.Contains(got, "debvisor help all") {
			t.Errorf("%q prints %d lines:\n%s", args, n, got)
		}
		for line := range strings.SplitSeq(got, "\n") {
			if columns(line) > widthDefault {
				t.Errorf("too wide: %s", line)
			}
		}
	}
	all := runIn(t, nil, "help", "all").out
	for _, cmd := range newRoot().Commands() {
		if !cmd.Hidden && !strings.Contains(all, "\n  "+cmd.Name()+" ") {
			t.Errorf("help all omits %s", cmd.Name())
		}
	}
	if got := runIn(t, nil, "help", "vm", "create").out; !strings.Contains(got, "--memory") {
		t.Errorf("help vm create prints:\n%s", got)
	}
}

// Help and completion build all commands.
func BenchmarkRootCommand(b *testing.B) {
	for b.Loop() {
		newRoot()
	}
}
