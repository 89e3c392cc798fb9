// Package cli is the command line of debvisor.
//
// Each noun of the command line has a file of its own. Commands that manage a
// cluster use nothing but the public HTTP API through api/client, and build for
// every system; those that run a node build for Linux.
package cli

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"

	_ "github.com/debvisor/debvisor/cmd/debvisor/internal/startheap" // spares short commands their garbage collections
	"github.com/debvisor/debvisor/internal/release"
)

// version is the release of this program. Main sets it.
var version = release.Version()

// Main runs the command line of this process and returns its exit status. linked is the version that the linker set,
// if any.
func Main(linked string) int {
	version = cmp.Or(linked, version)
	// The first signal asks the command to end in order; a second one, after
	// stop, has its usual effect and ends the process at once.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	return run(ctx, newApp(os.Stdin, os.Stdout, os.Stderr, os.Getenv), os.Args[1:])
}

// run executes one command line and returns its exit status.
func run(ctx context.Context, a *app, args []string) int {
	a.ended = ctx.Done()
	root := rootFor(a, args)
	preferRotation(root, args)
	if err := checkSubcommand(root, args); err != nil {
		return a.finish(err)
	}
	a.guardFlags(root, args)
	root.SetArgs(expandDays(root, args))
	cmd, err := root.ExecuteContextC(ctx)
	if err != nil && strings.HasPrefix(err.Error(), "required flag(s)") {
		err = usage(cmd, "%w", err) // cobra gives this error no type
	} else if err != nil && cmd.ValidateFlagGroups() != nil {
		err = flagGroupError(cmd)
	}
	a.command = cmd
	if err == nil {
		err = a.risks.refusal()
	}
	if a.lastKnown.used() {
		return a.finish(a.markLastKnown(err))
	}
	return a.finish(a.suggestName(ctx, args, err))
}
