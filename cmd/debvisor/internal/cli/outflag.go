package cli

import (
	"bytes"
	"io"

	"github.com/spf13/cobra"
)

// Every command that writes a file takes its name as --out. These functions add the flag to a finished command.

// outForFlag makes --out another name of an older flag.
func outForFlag(cmd *cobra.Command, name string) {
	older := cmd.Flags().Lookup(name)
	out := cmd.Flags().String("out", "", older.Usage)
	older.Usage = "same as --out"
	setsAttribute(cmd, "out", name)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !cmd.Flags().Changed("out"):
			return run(cmd, args)
		case older.Changed:
			return usage(cmd, "give either --out or --%s", name)
		case *out == "":
			return emptyFlag(cmd, "out")
		}
		if err := older.Value.Set(*out); err != nil {
			return err
		}
		return run(cmd, args)
	}
}

// requiredOutForFlag is outForFlag for a command that needs one of the two flags.
func requiredOutForFlag(cmd *cobra.Command, name string) {
	outForFlag(cmd, name)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("out") && !cmd.Flags().Changed(name) {
			return usage(cmd, "--out is required")
		}
		return run(cmd, args)
	}
}

// outForArgument accepts --out in place of the command's only argument.
func outForArgument(cmd *cobra.Command) *cobra.Command {
	out := cmd.Flags().String("out", "", "file to write, which must not exist; may also be given as an argument")
	cmd.Args = between(0, 1, "FILE")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case *out == "" && len(args) == 0:
			return usage(cmd, "--out is required")
		case *out == "":
			return run(cmd, args)
		case len(args) > 0:
			return usage(cmd, "give the file either with --out or as an argument")
		}
		return run(cmd, []string{*out})
	}
	return cmd
}

// outForOutput lets --out save the document that a command prints.
func (a *app) outForOutput(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().String("out", "", outHelp)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.printOrSave(cmd, func() error { return run(cmd, args) })
	}
	return cmd
}

const outHelp = "file to write, which must not exist (default: standard output)"

// printOrSave sends the output of show to the file of --out, if that was given. It leaves no file if show fails.
func (a *app) printOrSave(cmd *cobra.Command, show func() error) error {
	out := cmd.Flag("out").Value.String()
	if !cmd.Flags().Changed("out") || out == "-" {
		return show()
	}
	if out == "" {
		return emptyFlag(cmd, "out")
	}
	return a.download(out, func(file io.Writer) error {
		var document bytes.Buffer // printf reports no write errors
		defer func(stdout io.Writer) { a.out = stdout }(a.out)
		a.out = &document
		a.terminal = false
		a.fit = false
		if err := show(); err != nil {
			return err
		}
		_, err := document.WriteTo(file)
		return err
	})
}
