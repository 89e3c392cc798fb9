package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
	"github.com/debvisor/debvisor/internal/lib/advicetenant"
)

// The exit statuses of every command.
const (
	statusDone        = 0
	statusError       = 1
	statusUsage       = 2
	statusNotFound    = 3
	statusConflict    = 4
	statusForbidden   = 5
	statusUnavailable = 6
	statusRemoved     = 78  // this node was removed from the cluster (EX_CONFIG)
	statusInterrupted = 130 // by Ctrl-C, as shells count it
)

const statusHelp = `Exit status: 0 success, 1 error, 2 usage, 3 not found, 4 conflict,
5 forbidden, 6 unavailable or outcome unknown.`

// usageError is a command line that cannot be carried out.
type usageError struct {
	err error
	cmd *cobra.Command
}

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// fileError is a mistake in a configuration file: its fields are attributes of the file, even if flags have the same names.
type fileError struct{ error }

func (e fileError) Unwrap() error { return e.error }

// exitError ends the command with a status after it has said everything.
type exitError struct {
	status int
	err    error // nil: nothing is left to say
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.status)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

// finish writes the error of a command, if it had one, and returns its exit
// status.
func (a *app) finish(err error) int {
	if err == nil {
		return statusDone
	}
	status := statusOf(err)
	if exit, ok := errors.AsType[*exitError](err); ok && exit.err == nil {
		return status
	}
	if status == statusUsage && a.command != nil && a.command.Flags().Changed(detailedExitFlag) { // 2 then means changes
		status = statusError
	}
	fmt.Fprintln(a.errOut, "error: "+advicetenant.Add(inUserTerms(describe(err), err, a.command), a.tenant))
	if usage, ok := errors.AsType[*usageError](err); ok && usage.cmd != nil {
		fmt.Fprintf(a.errOut, "usage: %s\nhelp:  %s --help\n", usage.cmd.UseLine(), usage.cmd.CommandPath())
	}
	return status
}

// statusOf maps an error to the exit status of the command.
func statusOf(err error) int {
	if exit, ok := errors.AsType[*exitError](err); ok {
		return exit.status
	}
	if _, ok := errors.AsType[*usageError](err); ok {
		return statusUsage
	}
	switch api.CodeOf(err) {
	case "":
		return statusDone
	case api.CodeNotFound, api.CodeGone:
		return statusNotFound
	case api.CodeConflict:
		return statusConflict
	case api.CodeForbidden, api.CodeUnauthenticated:
		return statusForbidden
	case api.CodeNoLeader, api.CodeUnknown, api.CodeUnavailable:
		return statusUnavailable
	}
	if errors.Is(err, context.Canceled) {
		return statusInterrupted
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return statusUnavailable
	}
	return statusError
}

// describe renders an error for a terminal: what a cluster sent may hold
// characters that would change what surrounds it.
func describe(err error) string {
	text := err.Error()
	errs := []error{err}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		errs = joined.Unwrap()
	}
	for _, err := range errs {
		if e, ok := errors.AsType[*api.Error](err); ok { // it may come from local validation, or a task
			text = strings.Replace(text, e.Error(), advicetenant.Add(e.Display(), advicetenant.Of(e)), 1)
		}
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = clean(line)
	}
	// Cluster version 1 stores this advice with its refusals. Following it would delete volumes.
	text = strings.NewReplacer("empty its data directory and join again", api.AdviceRejoin,
		"empty its data directory, and join it again", api.AdviceRejoin).Replace(strings.Join(lines, "\n"))
	// A node cannot know where a command takes its key from.
	if e, ok := errors.AsType[*api.Error](err); ok && (e.Next == "" || needsCredential(e)) {
		if next := nextStep(e.Code); next != "" {
			text = strings.TrimSuffix(text, "; "+clean(api.Reword(e.Next))) + "; " + next
		}
	}
	if api.CodeOf(err) == api.CodeNoLeader {
		text += "; to manage a node's VMs without a leader, run on that node: debvisor local vm list"
	}
	return text + requestNote(err)
}

// needsCredential is false for the refusals of a sign-in that have their own advice.
func needsCredential(e *api.Error) bool {
	return e.Code == api.CodeUnauthenticated && e.Field != "code" && e.Kind != api.KindLDAP
}

// nextStep is what to do about an error that does not say it itself.
func nextStep(code api.Code) string {
	switch code {
	case api.CodeUnauthenticated:
		return "sign in with debvisor login, or set DEBVISOR_KEY or DEBVISOR_KEY_FILE"
	case api.CodeUnknown:
		return "the request may have been applied; check before you retry"
	case api.CodeNoLeader:
		return "retry in a few seconds; to see which nodes are reachable, run: debvisor doctor"
	}
	return ""
}

// usage makes the error of a wrong command line.
func usage(cmd *cobra.Command, format string, args ...any) error {
	return &usageError{err: fmt.Errorf(format, args...), cmd: cmd}
}

// exactly wants n arguments that are called names.
func exactly(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		flag := argumentFlags[shortPath(cmd)]
		switch {
		case len(args) < len(names):
			return usage(cmd, "missing argument %s", names[len(args)])
		case len(args) == len(names)+1 && flag != "" && args[len(names)] != "" && !cmd.Flags().Changed(flag):
			return cmd.Flags().Set(flag, args[len(names)])
		case len(args) > len(names):
			return usage(cmd, "unexpected argument %q", args[len(names)])
		}
		return nil
	}
}

// atLeastOne wants one argument or more, called name.
func atLeastOne(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usage(cmd, "missing argument %s", name)
		}
		return nil
	}
}

// group is the body of a command that only has subcommands.
func group(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	return unknownCommand(cmd, args[0])
}

func unknownCommand(cmd *cobra.Command, name string) error {
	if see := topics[strings.TrimPrefix(cmd.CommandPath()+" "+strings.ToLower(name), "debvisor ")]; see != "" {
		return usage(cmd, "unknown command %q for %q; see %s", name, cmd.CommandPath(), see)
	}
	var names []string
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
			names = append(names, sub.Aliases...)
		}
	}
	hint := cmp.Or(verbHint(cmd, name, names), phrase.DidYouMean(name, names))
	if shortPath(cmd) == "vm snapshot" && (hint == "" || len(name) < 3) { // qm snapshot VM NAME
		hint = "; to take a snapshot, run: debvisor vm snapshot create VM [NAME]"
	}
	return usage(cmd, "unknown command %q for %q%s", name, cmd.CommandPath(), hint)
}

// flagError adds the nearest flag to the error about an unknown one.
func flagError(cmd *cobra.Command, err error) error {
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		if hint := flagHints[shortPath(cmd)+" --"+unknown.GetSpecifiedName()]; hint != "" {
			return usage(cmd, "%w; use %s", err, hint)
		}
		if near := phrase.Nearest(unknown.GetSpecifiedName(), names); near != "" {
			return usage(cmd, "%w; did you mean --%s?", err, near)
		}
	}
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		if allowed := allowedValues(bad.GetFlag().Value.Type()); allowed != "" {
			return usage(cmd, "--%s: invalid value %q (allowed: %s)", bad.GetFlag().Name, bad.GetValue(), allowed)
		}
	}
	return usage(cmd, "%w", err)
}

// allowedValues describes the values of one of pflag's types. It is empty for a type that words its own errors.
func allowedValues(flagType string) string {
	switch strings.TrimSuffix(flagType, "Slice") {
	case "bool":
		return "true or false"
	case "int", "int64":
		return "a whole number"
	case "uint", "uint32", "uint64":
		return "a whole number, 0 or more"
	case "float64":
		return "a number"
	case "duration":
		return "a duration, e.g. 90s, 5m or 2h"
	}
	return ""
}

// requestNote names the request that failed, for the node's log.
func requestNote(err error) string {
	if e, ok := errors.AsType[*api.Error](err); ok && e.RequestID != "" {
		return "\nrequest ID: " + clean(e.RequestID)
	}
	return ""
}
