package cli

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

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
