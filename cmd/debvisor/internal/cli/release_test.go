package cli

import "github.com/spf13/cobra"

// releaseCommands frees the command tree of a finished run. Cobra's global table of completion functions would keep
// about 3 MiB of each, and the tests run thousands of commands in one process.
func releaseCommands(a *app) {
	if a.command == nil {
		return
	}
	var all []*cobra.Command
	walk(a.command.Root(), func(cmd *cobra.Command) { all = append(all, cmd) })
	for _, cmd := range all {
		*cmd = cobra.Command{}
	}
}
