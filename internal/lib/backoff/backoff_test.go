package backoff_test

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/internal/lib/backoff"
)

var policy = backoff.Policy{First: time.Second, Max: time.Minute}

func TestDelayDoublesUpToItsMaximumAndVaries(t *testing.T) {
	t.Parallel()
	for failures, longest := range map[int]time.Duration{
		-1: 0, 0: 0, 1: time.Second, 2: 2 * time.Second, 6: 32 * time.Second, 7: time.Minute, 64: time.Minute, math.MaxInt: time.Minute,
	} {
		seen := map[time.Duration]bool{}
		for range 100 {
			got := policy.Delay(failures)
			if got > longest || got < longest*4/5 {
				t.Fatalf("%d failures: got %v, want 80 to 100%% of %v", failures, got, longest)
			}
			seen[got] = true
		}
		if longest > 0 && len(seen) == 1 {
			t.Errorf("%d failures: the delay has no jitter", failures)
		}
	}
}

func TestWaitEndsWithItsDelayOrItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		start := time.Now()
		if err := policy.Wait(ctx, 1); err != nil || time.Since(start) < 800*time.Millisecond {
			t.Errorf("first wait: got %v after %v", err, time.Since(start))
		}
		if err := policy.Wait(ctx, 9); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != 2*time.Second {
			t.Errorf("interrupted wait: got %v after %v", err, time.Since(start))
		}
	})
}
