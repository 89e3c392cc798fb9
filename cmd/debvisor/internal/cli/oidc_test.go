package cli

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
)

// scriptedPoller gives its answers in order, each after two seconds, and records the pause before each poll.
type scriptedPoller struct {
	answers  []api.SignedIn
	answered time.Time
	pauses   []int // seconds
}

func (p *scriptedPoller) FinishDevice(context.Context, *api.DeviceSignIn) (*api.SignedIn, error) {
	p.pauses = append(p.pauses, int(time.Since(p.answered)/time.Second))
	p.answered = <-time.After(2 * time.Second)
	return &p.answers[len(p.pauses)-1], nil
}

func TestDeviceLoginPollsAsTheProviderAsks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &scriptedPoller{answered: time.Now(), answers: []api.SignedIn{{}, {SlowDown: true}, {}, {SlowDown: true}, {Token: "t"}}}
		if _, err := new(app).awaitDevice(t.Context(), p, &api.DeviceSignIn{IntervalSeconds: 5}); err != nil {
			t.Fatal(err)
		}
		if want := []int{5, 5, 10, 10, 15}; !slices.Equal(p.pauses, want) {
			t.Errorf("paused for %v seconds; want %v", p.pauses, want)
		}
	})
}
