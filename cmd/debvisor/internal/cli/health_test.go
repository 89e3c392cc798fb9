//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api"
)

// The host's own disk may be full, so the exit status is tested on a tenant.
func TestHealthExitsWith1WhileSomethingIsFailing(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	health := func(code string, args ...string) (status int, state any) {
		got := u.run(t, append([]string{"health", "-o", "json"}, args...)...)
		var conditions []map[string]any
		decodeJSON(t, outputOf{out: got.out}, &conditions)
		for _, c := range conditions {
			if c["code"] == code && c["kind"] != nil && c["name"] != nil && c["reason"] != nil {
				state = c["state"]
			}
		}
		return got.status, state
	}
	u.eventually("the host has reported its memory", func() bool {
		_, state := health(api.EventHostMemoryLow, "node/node1")
		return state == api.ConditionOK
	})
	u.must("vm create db --memory 64MiB --ha lease --no-wait") // the host has no watchdog
	u.eventually("HA is failing", func() bool {
		status, state := health(api.EventHANotReady, "--tenant", "default")
		return status == 1 && state == api.ConditionFailing
	})
	u.must("vm stop db --force")
	if status, state := health(api.EventHANotReady, "--tenant", "default"); status != 0 || state != nil {
		t.Errorf("after the stop: exit status %d, state %v", status, state)
	}
	if got := u.run(t, "health", "vm/bd"); got.status != 3 {
		t.Errorf("a mistyped name: %+v", got)
	}
}
