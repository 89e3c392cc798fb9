package agent_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// runSleeper runs the VM web with hardware that can sleep.
func (h *host) runSleeper(mode string) string {
	h.t.Helper()
	h.log.must(h.t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	web := vm("web")
	web.HA = mode
	web.HardwareVersion = api.HardwareVersionTuned
	return h.run(web)
}

func (h *host) suspend(id string) {
	h.t.Helper()
	h.untilState(id, api.InstanceRunning)
	h.until("a resume is complete, and will not wake it", func(*fsm.View) bool { return !strings.Contains(h.recordOf(id), `"paused":true`) })
	console, err := h.hv.Console(h.t.Context(), id, false)
	if err != nil {
		h.t.Fatal(err)
	}
	_, err = fmt.Fprintln(console, "echo mem >/sys/power/state")
	if err := errors.Join(err, console.Close()); err != nil {
		h.t.Fatal(err)
	}
	h.until("it sleeps", func(v *fsm.View) bool { return fsm.Instances.Get(v, id).Sleeping })
	if i := h.instance(id); !strings.HasPrefix(i.Reason, "sleeping") || len(i.Drift) > 0 {
		h.t.Fatalf("the sleeper is shown as %+v", i)
	}
}

func TestPowerCommandsWakeASleeper(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{api.HANone, api.HALease} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			_, hosts := newLog(t, "node1")
			h := supervised(t, hosts["node1"], t.TempDir()).host
			h.start()
			id := h.runSleeper(mode)
			h.suspend(id)
			h.resumeWeb(id)
			h.suspend(id)
			h.power("web", api.PowerOn)
			h.suspend(id)
			h.pauseWeb(id)
			h.until("it is paused instead", func(v *fsm.View) bool {
				i := fsm.Instances.Get(v, id)
				return i.State == api.InstancePaused && !i.Sleeping
			})
			h.resumeWeb(id)
			h.suspend(id)
			h.task("restart", api.TaskRestart, "web", `{"no_force":true}`)
			h.untilTask("restart", api.TaskDone)
			h.suspend(id)
			h.task("stop", api.TaskShutdown, "web", `{"no_force":true}`)
			h.untilTask("stop", api.TaskDone)
		})
	}
}

func TestASleeperMigrates(t *testing.T) {
	t.Parallel()
	from, to := pair(t)
	from.suspend(from.runSleeper(api.HANone))
	to.ask("t1", "web", api.MigrateArgs{CopyStorage: true})
	to.arrived("t1", "web", from)
}

func TestASleeperIsFrozenWhenItsLeaseEnds(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1")
	s := supervised(t, hosts["node1"], t.TempDir())
	s.start()
	id := s.runSleeper(api.HALease)
	s.suspend(id)
	s.mute(true)
	defer s.mute(false)
	s.until("no alarm can wake it", func(*fsm.View) bool {
		d, _ := s.domain(id)
		return d.State != api.InstanceRunning && d.Reason != plugins.ReasonSleeping
	})
}
