package plugins

import (
	"context"
	"errors"
	"time"
)

// ErrStillRunning means that a guest did not shut down in time, and was left as it is.
var ErrStillRunning = errors.New("the guest did not shut down")

// Shutdowner is a Hypervisor that can ask a guest to shut down without ever forcing it.
type Shutdowner interface {
	// Shutdown is Stop, except that it returns ErrStillRunning where Stop would use force.
	Shutdown(ctx context.Context, id string, grace time.Duration) (Ending, error)
}
