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
		totalBytesMax   = 7 << 20
		wordLists       = "github.com/trustelem/zxcvbn/frequency" // one slice of 94,000 strings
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
		if bytes > packageBytesMax && name != wordLists {
			t.Errorf("%s allocates %d bytes at the start; use lazy.Regexp or sync.OnceValue", name, bytes)
		}
	}
	if status != 0 || total == 0 || total > totalBytesMax {
		t.Errorf("exit status %d after %d bytes, want 0 after 1 to %d", status, total, totalBytesMax)
	}
}
