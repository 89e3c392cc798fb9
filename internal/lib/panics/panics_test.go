package panics_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/panics"
)

func bug() { panic("canary") }

func TestALoopRestartsAfterAllItsGoroutinesHaveEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		monitor := panics.New(hclog.NewNullLogger())
		var starts, ended int
		err := panics.Loop(monitor.Watch(t.Context()), func(ctx context.Context) error {
			starts++
			if starts == 3 {
				return io.EOF
			}
			var workers sync.WaitGroup
			defer workers.Wait()
			defer panics.Catch(ctx)
			panics.Go(ctx, &workers, func() {
				<-ctx.Done()
				ended++
			})
			if starts == 1 {
				bug()
			}
			panics.Go(ctx, &workers, bug)
			return nil
		})
		if got := monitor.Report(); !errors.Is(err, io.EOF) || ended != 2 || got.Count != 2 || !strings.HasSuffix(got.Function, ".bug") {
			t.Errorf("got %v after %d workers, and %+v", err, ended, got)
		}
	})
}

func TestALastingPanicBacksOffAndFloodsNoLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		monitor := panics.New(hclog.New(&hclog.LoggerOptions{Output: &log}))
		ctx, cancel := context.WithTimeout(monitor.Watch(t.Context()), 40*time.Second)
		defer cancel()
		panics.Retry(ctx, bug)
		if got := monitor.Report().Count; got != 6 || strings.Count(log.String(), "canary") != 1 {
			t.Errorf("got %d panics, and the log %s", got, &log)
		}
	})
}

func TestAPanicBecomesAnErrorWithoutItsValue(t *testing.T) {
	t.Parallel()
	ctx := panics.New(hclog.NewNullLogger()).Watch(t.Context())
	err := panics.Call(ctx, func(ctx context.Context) (err error) {
		defer panics.CatchError(ctx, &err)
		panic("canary")
	})
	if api.CodeOf(err) != api.CodeInternal || strings.Contains(err.Error(), "canary") {
		t.Errorf("got %v", err)
	}
}

func TestUnwatchedAndEscalatedPanicsAreNotContained(t *testing.T) {
	t.Parallel()
	escalated := func() {
		defer panics.Escalate()
		bug()
	}
	for ctx, run := range map[context.Context]func(){t.Context(): bug, panics.New(hclog.NewNullLogger()).Watch(t.Context()): escalated} {
		func() {
			defer func() {
				if recover() == nil {
					t.Error("the panic was contained")
				}
			}()
			defer panics.Catch(ctx)
			run()
		}()
	}
}
