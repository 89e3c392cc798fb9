//go:build !race

package cli

import (
	"fmt"
	"strings"
	"testing"
)

// Every command pays for the initialization of every package. Allocated bytes stand in for its time.
// The race detector distorts them, because it makes sync.Pool drop items.
func TestPackagesDoLittleWorkAtTheStart(t *testing.T) {
	t.Parallel()
	const (
		packageBytesMax = 512 << 10
		totalBytesMax   = 11 << 19
		wordLists       = "github.com/trustelem/zxcvbn/frequency" // one slice of 94,000 strings
		typeTable       = "encoding/gob"                          // the first to need the runtime's table of all types
	)
	status, _, trace := program(t, []string{"GODEBUG=inittrace=1"}, "version")
	total := 0
	for line := range strings.Lines(trace) {
		var name string
		var bytes int
		if _, err := fmt.Sscanf(line, "init %s @%f ms, %f ms clock, %d bytes", &name, new(float64), new(float64), &bytes); err != nil {
			continue
		}
		total += bytes
		if bytes > packageBytesMax && name != wordLists && name != typeTable {
			t.Errorf("%s allocates %d bytes at the start; use lazy.Regexp or sync.OnceValue", name, bytes)
		}
	}
	if status != 0 || total == 0 || total > totalBytesMax {
		t.Errorf("exit status %d after %d bytes, want 0 after 1 to %d", status, total, totalBytesMax)
	}
}

func TestAShortCommandCollectsNoGarbage(t *testing.T) {
	t.Parallel()
	for gogc, collects := range map[string]bool{"": false, "10": true} {
		status, _, trace := program(t, []string{"GODEBUG=gctrace=1", "GOGC=" + gogc}, "vm", "list", "--help")
		if status != 0 || strings.Contains(trace, "gc 1 @") != collects {
			t.Errorf("GOGC=%s: exit status %d, and these collections:\n%s", gogc, status, trace)
		}
	}
}
