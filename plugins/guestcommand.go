package plugins

import "context"

// GuestCommands runs programs in guests through their agents. A guest agent cannot kill a program.
// An error that wraps ErrCommandLost means that the outcome will stay unknown.
type GuestCommands interface {
	// StartGuestCommand starts a program with these variables and a standard PATH. The variables are in no error or log.
	StartGuestCommand(ctx context.Context, id string, argv, env []string) (pid int, err error)

	// GuestCommandStatus reports on a program. The guest forgets it after reporting its exit once.
	GuestCommandStatus(ctx context.Context, id string, pid int) (GuestCommandStatus, error)
}

// GuestCommandStatus is the state of a program in a guest.
type GuestCommandStatus struct {
	Exited bool
	Exit   int    // 128 + N after signal N
	Output []byte // stdout, then stderr; only after the exit
}
