package progress_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
)

const limit = 10 * time.Second

func TestOnlyUsefulWorkPreventsAStall(t *testing.T) {
	type work struct {
		*progress.Phase
		ctx context.Context
		i   int64
	}
	for name, c := range map[string]struct {
		step   func(work)
		stalls bool
	}{
		"new bytes":         {func(w work) { w.Add(1) }, false},
		"a new low":         {func(w work) { w.Set(100-w.i, 100) }, false},
		"a rising throttle": {func(w work) { w.Throttle(int(w.i)) }, false},
		"a second disk":     {func(w work) { w.Set(min(1+1000*w.i, 100-w.i), 1+99*min(w.i, 1)) }, false},
		"no open phase":     {func(w work) { w.End() }, false},
		"another phase":     {func(w work) { progress.Begin(w.ctx, "", 0).Add(1) }, false},
		"silence":           {func(w work) { w.Add(0) }, true},
		"bytes sent again":  {func(w work) { w.Set(50+w.i%2, 100+w.i) }, true},
		"a steady throttle": {func(w work) { w.Throttle(99) }, true},
		"a retried phase":   {func(w work) { progress.Begin(w.ctx, "", 0).End() }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				outer, stopOuter := progress.Watch(t.Context(), limit, nil)
				ctx, stop := progress.Watch(context.WithoutCancel(outer), limit, nil)
				p := progress.Begin(ctx, "copying disk root", 100)
				for i := range int64(20) {
					c.step(work{p, ctx, i})
					<-time.After(limit / 2)
				}
				for _, err := range []error{stop(ctx.Err()), stopOuter(outer.Err())} {
					if errors.Is(err, progress.ErrStalled) != c.stalls {
						t.Fatalf("got %v", err)
					}
					if c.stalls && (api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "copying disk root")) {
						t.Errorf("got %v", err)
					}
				}
			})
		})
	}
}

func TestReportsAreFewAndHaveARate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reports []progress.Report
		ctx, stop := progress.Watch(t.Context(), limit, func(r progress.Report) { reports = append(reports, r) })
		p := progress.Begin(ctx, "copying", api.TiB)
		<-time.After(time.Millisecond)
		for range 3600 {
			p.Add(api.MiB)
			<-time.After(time.Second)
		}
		if err := stop(ctx.Err()); err != nil {
			t.Fatal(err)
		}
		last := reports[len(reports)-1]
		if len(reports) > 160 || !last.Advanced || last.BytesPerSecond != api.MiB || last.LeftBytes+last.DoneBytes != api.TiB {
			t.Errorf("%d reports, the last: %#v", len(reports), last)
		}
	})
}

func TestAHungCopyShowsNoRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last progress.Report
		ctx, stop := progress.Watch(t.Context(), time.Hour, func(r progress.Report) { last = r })
		p := progress.Begin(ctx, "copying", api.TiB)
		for range 600 {
			p.Add(api.MiB)
			<-time.After(time.Second)
		}
		<-time.After(15 * time.Second)
		if err := stop(ctx.Err()); err != nil || last.BytesPerSecond != 0 {
			t.Errorf("the last report is %q: %v", last, err)
		}
	})
}
