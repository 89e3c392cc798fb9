package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// everydayCommands are the commands of the top-level help, in its order.
var everydayCommands = []struct{ title, names string }{
	{"Virtual machines", "vm image volume network"},
	{"Backups", "backup backup-policy backup-store trash"},
	{"Monitoring and troubleshooting", "health top alert diagnose why history"},
	{"Configuration files (HCL)", "plan apply"},
	{"Cluster", "cluster node pool"},
	{"Users and access", "login user key"},
	{"Setting up a host", "init join agent doctor dev"},
}

const shortHelpHead = `debvisor manages a cluster of Debian hosts that run VMs on KVM or Xen.

Usage:
  debvisor [command]
`

const shortHelpFoot = `
Most objects have the commands list, show, create, set and delete. Add --plan
to a change for a dry run.

Use "debvisor help all" for all commands and environment variables.
Use "debvisor [command] --help" for more information about a command.
`

// shortenHelp limits the top-level help to the everyday commands. "help all" prints the whole of it.
func shortenHelp(a *app, root *cobra.Command) {
	full := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd != root {
			full(cmd, args)
			return
		}
		a.printf("%s", shortHelp(root, a.width))
	})
	help := subcommand(root, "help")
	help.Short = `Show the help of a command; "help all" lists all commands`
	help.Long = ""
	run := help.Run
	help.Run = func(cmd *cobra.Command, args []string) {
		if !slices.Equal(args, []string{"all"}) {
			run(cmd, args)
			return
		}
		root.InitDefaultHelpFlag()
		full(root, nil)
	}
}

func shortHelp(root *cobra.Command, width int) string {
	var b strings.Builder
	b.WriteString(shortHelpHead)
	for _, group := range everydayCommands {
		fmt.Fprintf(&b, "\n%s:\n", group.title)
		for name := range strings.FieldsSeq(group.names) {
			fmt.Fprintf(&b, "  %-14s %s\n", name, subcommand(root, name).Short)
		}
	}
	b.WriteString("\nFlags:\n" + flagHelp(root.PersistentFlags(), width))
	return b.String() + shortHelpFoot
}

// subcommand finds a command by its path below parent, in which aliases count; nil if there is none.
func subcommand(parent *cobra.Command, path string) *cobra.Command {
	for name := range strings.FieldsSeq(path) {
		commands := parent.Commands()
		at := slices.IndexFunc(commands, func(c *cobra.Command) bool { return c.Name() == name || c.HasAlias(name) })
		if at < 0 {
			return nil
		}
		parent = commands[at]
	}
	return parent
}
