//go:build lab

package cluster_test

import (
	"bufio"
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestARealGuestUnderALeaseIsWokenAndGetsTheTime(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		s.makeSurvivor(guest)
		s.Must("vm", "set", "web", "--hardware-version", "3")
		s.Must("vm", "restart", "web", "--force")
		s.runs(0)
		s.setsClock("a pause", func() {
			s.Must("vm", "pause", "web")
			s.Must("vm", "resume", "web")
		})
		s.setsClock("a freeze", func() { s.cutForAMoment(&figures{}) })

		s.Must("vm", "stop", "web", "--force")
		s.Must("vm", "disk", "detach", "web", "count", "--yes") // a raw disk takes no snapshot
		s.Must("vm", "start", "web")
		s.setsClock("a snapshot", func() { s.Must("vm", "snapshot", "create", "web", "past", "--memory") })
		s.setsClock("a rollback", func() { s.Must("vm", "snapshot", "revert", "web", "past", "--yes") })

		was := s.suspend()
		s.Must("node", "drain", was.Owner)
		s.asksUntil("the guest answers after the drain", "true")
		if is := instanceOf(t, s.asked(), "web"); is.Owner == was.Owner || !is.StartedAt.Equal(was.StartedAt) {
			t.Fatalf("it was %+v and is %+v", was, is)
		}
		s.Must("vm", "restart", "web", "--force")
		s.suspend()
		s.Must("vm", "resume", "web")
		s.asksUntil("the guest answers after the resume", "true")
	})
}

// setsClock turns the guest's clock back by years, and expects an event to correct it.
func (s *realHosts) setsClock(event string, cause func()) {
	s.t.Helper()
	s.asksUntil("the guest agent finds hwclock", "mkdir -p /sbin && ln -sf /bin/busybox /sbin/hwclock")
	s.asksUntil("the clock is wrong", "date -s 2001-01-01")
	began := time.Now().Unix()
	cause()
	s.asksUntil("the clock is set after "+event, fmt.Sprintf("[ $(date +%%s) -ge %d ]", began))
}

func (s *realHosts) suspend() (sleeper *api.Instance) {
	s.t.Helper()
	s.asksUntil("the guest has booted", "grep deep /sys/power/mem_sleep")
	c := s.asked()
	s.enter(c, "echo mem >/sys/power/state\n", func() {
		harness.Until(s.t, time.Minute, "the guest sleeps", func() (bool, string) {
			sleeper = instanceOf(s.t, c, "web")
			return sleeper != nil && sleeper.Sleeping, fmt.Sprintf("%+v", sleeper)
		})
	})
	return sleeper
}

var exitStatus = regexp.MustCompile(`status=(\d)`)

// asksUntil repeats a command on the guest's console until it succeeds.
func (s *realHosts) asksUntil(what, command string) {
	s.t.Helper()
	c := s.asked()
	harness.Until(s.t, 2*time.Minute, what, func() (bool, string) {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		defer cancel()
		console, err := c.Console(ctx, api.DefaultTenant, "web", false)
		if err != nil {
			return false, err.Error()
		}
		context.AfterFunc(ctx, func() { _ = console.Close() })
		if _, err := fmt.Fprintf(console, "\n%s; echo status=$?\n", command); err != nil {
			return false, err.Error()
		}
		for lines := bufio.NewScanner(console); lines.Scan(); {
			if status := exitStatus.FindStringSubmatch(lines.Text()); status != nil {
				return status[1] == "0", lines.Text()
			}
		}
		return false, "no answer"
	})
}
