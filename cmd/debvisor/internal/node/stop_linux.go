package node

import (
	"errors"
	"time"
)

// loopsTimeout is how long a stopping node waits for its loops. A system call on a dead NFS mount ends only with the process.
const loopsTimeout = 30 * time.Second

var errLoopsHang = errors.New("the agent has stopped without waiting for work that hangs; check its pools and backup stores")

// awaitLoops returns the result of wait, or errLoopsHang.
func awaitLoops(wait func() error) error {
	done := make(chan error, 1)
	go func() { done <- wait() }()
	select {
	case err := <-done:
		return err
	case <-time.After(loopsTimeout):
		return errLoopsHang
	}
}
