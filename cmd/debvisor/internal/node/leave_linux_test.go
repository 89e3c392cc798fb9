package node

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestGuestsLeaveUnlessTheAgentIsStartedAgain(t *testing.T) {
	t.Parallel()
	const cgroup = "1:name=systemd:/\n0::/system.slice/debvisor.service\n"
	if got := unitOf(cgroup); got != "debvisor.service" {
		t.Fatalf("got unit %q", got)
	}
	if got := unitOf("0::/user.slice/user-0.slice/session-1.scope\n0::/\n"); got != "" {
		t.Errorf("a process without a service has unit %q", got)
	}
	for name, c := range map[string]struct {
		jobs string
		want stopped
	}{
		"systemctl restart": {"912 debvisor.service restart running\n", stopped{}},
		"systemctl stop":    {" 912 debvisor.service stop running\n", stopped{leave: true}},
		"of another unit":   {"912 debvisor-supervisor.service stop running\n", stopped{}},
		"reboot": {"1201 debvisor.service stop running\n1188 reboot.target start waiting\n1190 libvirtd.service stop waiting\n",
			stopped{leave: true, all: true}},
		"nothing known": {"No jobs running.\n", stopped{}},
	} {
		if got := whyByJobs("debvisor.service", c.jobs); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// TestOnStopLeavesNoGuestToAMachineThatEnds: who asks for more than the default must not get less.
func TestOnStopLeavesNoGuestToAMachineThatEnds(t *testing.T) {
	t.Parallel()
	restart, stop, reboot := stopped{}, stopped{leave: true}, stopped{leave: true, all: true}
	for _, c := range []struct {
		onStop    string
		why, want stopped
	}{
		{onStopLeave, restart, stop}, {onStopLeave, reboot, reboot}, {onStopStay, reboot, restart}, {onStopAuto, stop, stop},
	} {
		if got := c.why.overruled(c.onStop); got != c.want {
			t.Errorf("%+v with on_stop = %q: got %+v, want %+v", c.why, c.onStop, got, c.want)
		}
	}
}

// TestTheUnitsLetTheNodeDoItsWork: what systemd takes from the agent or the supervisor,
// guests need, and one that is stopped has the time to shut them down.
func TestTheUnitsLetTheNodeDoItsWork(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"debvisor.service", "debvisor-supervisor.service"} {
		raw, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "docs", "deployment", name))
		if err != nil {
			t.Fatal(err)
		}
		set := map[string]string{}
		for line := range strings.Lines(string(raw)) {
			if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
				set[key] = strings.TrimSpace(set[key] + " " + value) // lists add up
			}
		}
		if got := set["ProtectControlGroups"]; got != "" && got != "no" {
			t.Errorf("%s has ProtectControlGroups=%s: no guest could be ended through its control group", name, got)
		}
		for key, units := range map[string][]string{
			"Wants": {"virt-guest-shutdown.target"},
			"After": {"virt-guest-shutdown.target", "libvirt-guests.service", "libvirtd.service", "remote-fs.target"},
		} {
			for _, unit := range units {
				if name == "debvisor.service" && !slices.Contains(strings.Fields(set[key]), unit) {
					t.Errorf("%s lacks %s=%s: when the machine ends, guests or their disks would go before the agent has shut them down", name, key, unit)
				}
			}
		}
		if seconds, err := strconv.Atoi(set["TimeoutStopSec"]); name == "debvisor.service" && (err != nil || time.Duration(seconds)*time.Second < leaveTimeout+2*drainTimeout) {
			t.Errorf("%s kills an agent after %q seconds that shuts guests down for %v and drains for %v, twice", name, set["TimeoutStopSec"], leaveTimeout, drainTimeout)
		}
	}
}

func TestAStoppedAgentLeavesItsGuestsToThePeerLease(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		why            stopped
		onStop, needed string
		shutsDown      bool
	}{
		"the peer lease holds": {stopped{leave: true}, onStopAuto, "", false},
		"there is none":        {stopped{leave: true}, onStopAuto, "peer leases are off", true},
		"the host shuts down":  {stopped{leave: true, all: true}, onStopAuto, "", true},
		"on_stop says so":      {stopped{leave: true}, onStopLeave, "", true},
	} {
		if reason := c.why.reason(c.onStop, func() string { return c.needed }); (reason != "") != c.shutsDown {
			t.Errorf("%s: the reason to shut guests down is %q", name, reason)
		}
	}
}
