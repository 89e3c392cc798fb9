package cli

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// indentedLines are the tables in help texts, which Markdown would join into a paragraph.
var indentedLines = lazy.Regexp(`(?m)^(?:(?:\S.*\S {2,}\S| {2}).*\n?)+`)

// optionSections are the options as cobra writes them, up to the next section. They show each default as if it were the argument.
var optionSections = lazy.Regexp(`(?ms)^\.SH OPTIONS\n.*?^(\.SH (?:EXAMPLE|SEE ALSO)\n)`)

// manualCommand writes the manual pages of the package.
func manualCommand() *cobra.Command {
	return &cobra.Command{
		Use: "manual DIR", Hidden: true, Short: "Write a manual page for each command into an existing directory",
		Example: "  debvisor manual /usr/local/share/man/man1",
		Args:    exactly("DIR"),
		RunE:    func(cmd *cobra.Command, args []string) error { return writeManual(cmd.Root(), args[0]) },
	}
}

// writeManual writes the pages of a command and of its subcommands.
func writeManual(cmd *cobra.Command, dir string) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeManual(sub, dir); err != nil {
			return err
		}
	}
	cmd.DisableAutoGenTag = true
	cmd.Long = indentedLines().ReplaceAllString(cmd.Long, "\n```\n$0\n```\n")
	var page bytes.Buffer
	if err := doc.GenMan(cmd, &doc.GenManHeader{Section: "1", Source: "debvisor " + version, Manual: "debvisor"}, &page); err != nil {
		return err
	}
	options := manualOptions("OPTIONS", cmd.NonInheritedFlags()) + manualOptions("GLOBAL OPTIONS", cmd.InheritedFlags())
	text := optionSections().ReplaceAllString(page.String(), strings.ReplaceAll(options, "$", "$$")+"$1")
	name := strings.ReplaceAll(cmd.CommandPath(), " ", "-") + ".1"
	return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644) // #nosec G306 -- everybody may read the manual
}

// manualOptions writes a section in roff, with each flag and its description as --help shows them.
func manualOptions(title string, flags *pflag.FlagSet) string {
	if !flags.HasAvailableFlags() {
		return ""
	}
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "\n", " ").Replace
	var b strings.Builder
	b.WriteString(".SH " + title + "\n")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		var single pflag.FlagSet
		single.AddFlag(f)
		form, description, _ := strings.Cut(strings.TrimSpace(flagHelp(&single, 0)), "   ")
		fmt.Fprintf(&b, ".TP\n\\fB%s\\fP\n\\&%s\n", escape(form), escape(strings.TrimSpace(description)))
	})
	return b.String()
}
