//go:build e2e

package supervise_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestAGuestIsFrozenBeforeTheLeaseEndsAndGoesOn(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := range 20 { // on a busy machine a guest may not be frozen in time
		g := r.run(fmt.Sprint("a", n), 7)
		g.mu.Lock()
		g.stubborn = 2 // a monitor that is busy is asked again
		g.mu.Unlock()
		r.until("it is frozen, or killed", func() bool { return strings.HasSuffix(g.heard(), "stop") || !r.exists(g) })
		if !r.exists(g) {
			continue
		}
		before := len(g.heard())
		r.until("it goes on", func() bool {
			r.lease(7, 5*time.Second)
			return strings.HasPrefix(g.heard()[before:], " cont") || !r.exists(g)
		})
		if r.exists(g) {
			return
		}
	}
	t.Fatal("no guest went on after it was frozen")
}

func TestAGuestThatCannotBeFrozenIsKilled(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.run("a", 7)
	g.mu.Lock()
	g.stubborn = 1 << 30
	g.mu.Unlock()
	r.until("it is gone", func() bool { return !r.exists(g) && r.count() == 0 })
	r.mu.Lock()
	before := r.pets
	r.mu.Unlock()
	r.until("the watchdog is petted", func() bool { r.mu.Lock(); defer r.mu.Unlock(); return r.pets > before })
}

// TestAGuestWhoseDiskIsCopiedIsKilled: nobody has told of the job.
func TestAGuestWhoseDiskIsCopiedIsKilled(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.run("a", 7)
	g.mu.Lock()
	g.job = true
	g.mu.Unlock()
	r.until("it is gone", func() bool { return !r.exists(g) && r.count() == 0 })
	if !strings.HasSuffix(g.heard(), "stop") {
		t.Errorf("it was told %q, and was to be frozen before", g.heard())
	}
}

// TestAGuestThatDoesNotStandStillIsKilled: QEMU accepts a stop in states that go on to
// write, or that the guest leaves by itself.
func TestAGuestThatDoesNotStandStillIsKilled(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for vm, status := range map[string]string{
		"a": `{"running":true,"status":"running"}`, "b": `{"running":false,"status":"save-vm"}`,
		"c": `{"running":false,"status":"finish-migrate"}`, "d": `{}`,
	} {
		g := r.run(vm, 7)
		g.mu.Lock()
		g.status = status
		g.mu.Unlock()
	}
	r.until("all are gone", func() bool { return r.count() == 0 })
}
