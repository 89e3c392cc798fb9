//go:build linux

package cli

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const referenceHead = `<!-- Written by make generate from the help texts; do not edit. -->

# Command line

This page has the same text as ` + "`debvisor COMMAND --help`" + ` and the manual pages.
The exit statuses and global flags under [debvisor](#debvisor) apply to every command.
`

// TestCLIReferenceIsFresh writes the page with -update.
func TestCLIReferenceIsFresh(t *testing.T) {
	t.Parallel()
	const name = "../../../../docs/reference/cli.md"
	root := rootCommand(newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
	var b strings.Builder
	b.WriteString(referenceHead + "\n| Command | Summary |\n|---|---|\n")
	for _, cmd := range root.Commands() {
		if cmd.IsAvailableCommand() {
			fmt.Fprintf(&b, "| [%s](#debvisor-%[1]s) | %s |\n", cmd.Name(), cmd.Short)
		}
	}
	writeReference(&b, root)
	page := regexp.MustCompile(`(?m) +$`).ReplaceAllString(b.String(), "")
	if *update {
		if err := os.WriteFile(name, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if stored, err := os.ReadFile(name); err != nil || string(stored) != page {
		t.Errorf("docs/reference/cli.md is out of date; run make generate (%v)", err)
	}
}

func writeReference(b *strings.Builder, cmd *cobra.Command) {
	level := "###"
	if !cmd.HasParent() || !cmd.Parent().HasParent() {
		level = "##"
	}
	fmt.Fprintf(b, "\n%s %s\n\n%s.\n\n```text\n", level, cmd.CommandPath(), cmd.Short)
	if text := referenceDescription(cmd); text != "" {
		fmt.Fprintf(b, "%s\n\n", text)
	}
	fmt.Fprintf(b, "Usage: %s\n", cmd.UseLine())
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(b, "Aliases: %s\n", strings.Join(cmd.Aliases, ", "))
	}
	if cmd.Example != "" {
		fmt.Fprintf(b, "\nExamples:\n%s\n", cmd.Example)
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			flags.AddFlag(f)
		}
	})
	if flags.HasAvailableFlags() {
		fmt.Fprintf(b, "\nFlags:\n%s", flagHelp(flags, 130))
	}
	b.WriteString("```\n")
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			writeReference(b, sub)
		}
	}
}

// referenceDescription omits what the page has already said: the summary, and the exit statuses of all commands.
func referenceDescription(cmd *cobra.Command) string {
	text := cmd.Long
	if cmd.HasParent() {
		text = strings.Replace(text, "\n\n"+statusHelp, "", 1)
	}
	if text == cmd.Short+"." {
		return ""
	}
	return strings.TrimSpace(text)
}
