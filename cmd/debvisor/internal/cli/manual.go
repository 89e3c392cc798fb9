package cli

import (
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// indentedLines are the tables in help texts, which Markdown would join into a paragraph.
var indentedLines = regexp.MustCompile(`(?m)^(?:(?:\S.*\S {2,}\S| {2}).*\n?)+`)

// manualCommand writes the manual pages of the package.
func manualCommand() *cobra.Command {
	return &cobra.Command{
		Use: "manual DIR", Hidden: true, Short: "Write a manual page for each command into an existing directory",
		Example: "  debvisor manual /usr/local/share/man/man1",
		Args:    exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			prepareManual(cmd.Root())
			return doc.GenManTree(cmd.Root(), &doc.GenManHeader{Section: "1", Source: "debvisor " + version, Manual: "debvisor"}, args[0])
		},
	}
}

func prepareManual(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	cmd.Long = indentedLines.ReplaceAllString(cmd.Long, "\n```\n$0\n```\n")
	for _, sub := range cmd.Commands() {
		prepareManual(sub)
	}
}
