package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Every command pays for the initialization of every package. Allocated bytes stand in for its time.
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

func describeBranch(cmd *cobra.Command) string {
	text := fmt.Sprintln(cmd.GroupID, cmd.Annotations, cmd.Long, cmd.UsageString())
	for _, sub := range cmd.Commands() {
		text += describeBranch(sub)
	}
	return text
}

func TestACommandLineBuildsOnlyItsBranchOfTheTree(t *testing.T) {
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" })
	whole := rootCommand(a)
	for _, g := range commandGroups() {
		for name := range g.commands {
			root := rootFor(a, []string{name})
			branch := subcommand(root, name)
			if branch == nil || branch.Name() != name {
				t.Fatalf("commandGroups lists %s for a command of another name", name)
			}
			if got, want := describeBranch(branch), describeBranch(subcommand(whole, name)); got != want {
				t.Errorf("%s alone:\n%s\nin the whole tree:\n%s", name, got, want)
			}
			for _, other := range root.Commands() {
				if other != branch && other.IsAvailableCommand() && other.Name() != "completion" {
					t.Errorf("%s also builds %s", name, other.Name())
				}
			}
		}
	}
}
