package plugins

import (
	"context"
	"errors"
	"io"
	"time"
)

// CommandKillDelay is the time between SIGTERM and SIGKILL for a command that timed out or was stopped.
const CommandKillDelay = 5 * time.Second

// ErrCommandLost means that the outcome of a command is unknown, e.g. because the host restarted.
var ErrCommandLost = errors.New("the outcome of the command is unknown")

// Command is a program to run on the host. No shell interprets any part of it.
type Command struct {
	ID      string        // unique on the node; letters, digits, '-' and '.'. Each feature has its own prefix
	Argv    []string      // a program without a slash is looked up in the standard PATH
	Env     []string      // NAME=value; may hold secrets
	User    string        // empty: root, or the agent's user if that is not root
	Stdin   []byte        // may hold secrets
	Timeout time.Duration // required
}

// CommandResult is how a command ended.
type CommandResult struct {
	Exit     int // 128 + N after signal N; 127 if the program does not exist
	TimedOut bool
}

// Runner runs commands outside the agent's sandbox. A command outlives the agent, its timeout is
// enforced without the agent, and every process that it started is killed when it ends.
type Runner interface {
	// Start starts a command. It fails if the ID is in use.
	Start(ctx context.Context, c Command) error

	// Wait copies stdout and stderr to output until the command ends. It may be called again after ctx
	// ended or the agent restarted; a command whose output nobody reads blocks. An unknown ID is ErrCommandLost.
	Wait(ctx context.Context, id string, output io.Writer) (CommandResult, error)

	// Stop asks a command to end, and kills it after CommandKillDelay. It does not wait.
	Stop(id string) error

	// List returns the IDs of the commands that have not been forgotten.
	List() ([]string, error)

	// Forget removes what is kept about a command that has ended.
	Forget(id string) error
}

// RunCommand starts a command, waits for it and forgets it. It returns the first 64 KiB of its output.
func RunCommand(ctx context.Context, r Runner, c Command) (CommandResult, []byte, error) {
	if err := r.Start(ctx, c); err != nil {
		return CommandResult{}, nil, err
	}
	output := &Beginning{Room: programTextMax}
	result, err := r.Wait(ctx, c.ID, output)
	if ctx.Err() == nil {
		err = errors.Join(err, r.Forget(c.ID))
	}
	return result, output.Bytes(), err
}
