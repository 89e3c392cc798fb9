package agent

import (
	"testing"
	"time"
)

func TestAGuestThatPausesAgainIsNotResumedInALoop(t *testing.T) {
	t.Parallel()
	var g guest
	start := time.Unix(1e9, 0)
	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{0, true}, {time.Second, false}, {resumeAgain, true}} {
		if got := g.admitResume(start.Add(step.after)); got != step.want {
			t.Errorf("after %v: got %v, want %v", step.after, got, step.want)
		}
	}
}
