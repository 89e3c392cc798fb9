// Package hung limits the wait for calls that a dead disk or server can block in the kernel.
package hung

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"
)

// Guard leaves at most one blocked call behind for each key. The zero value is ready for use.
type Guard[T any] struct{ calls singleflight.Group }

// Do returns the result of call, or of an earlier call with that key that is still running.
func (g *Guard[T]) Do(ctx context.Context, key string, limit time.Duration, call func() (T, error)) (T, error) {
	var none T
	select {
	case result := <-g.calls.DoChan(key, func() (any, error) { return call() }):
		return result.Val.(T), result.Err
	case <-time.After(limit):
		return none, fmt.Errorf("%s did not respond within %s", key, limit)
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
