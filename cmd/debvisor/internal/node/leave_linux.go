package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// What on_stop says in the configuration of an agent.
const (
	onStopAuto  = "auto"  // leave if the host shuts down, or if systemd stops an agent that its guests need
	onStopLeave = "leave" // always: guests under the lease are shut down, and start elsewhere
	onStopStay  = "stay"  // never
)

const (
	leaveTimeout   = time.Minute      // after the guests have shut down, for the cluster to know
	exitTimeout    = 80 * time.Second // after that, for the process to end
	SystemdTimeout = 5 * time.Second  // for its answer
)

// stopped is why this process was told to end.
type stopped struct {
	leave bool // it does not come back at once
	all   bool // nor does its machine: no guest can go on
}

// leave gives the guests of this node to others, if it is not only started again.
func (n *node) leave(ctx context.Context) {
	why := n.whyStopped(ctx).overruled(n.config.OnStop)
	if !why.leave || ctx.Err() != nil {
		return
	}
	reason := why.reason(n.config.OnStop, n.agentNeeded)
	if reason == "" && fsm.GuestsMayFailOver(n.server.State().Read(), n.server.Self().Name) {
		n.logger.Info("the agent is stopping; VMs keep running under the peer lease, and those with HA fail over after unmanaged_limit")
		return
	}
	n.logger.Info("node is stopping; shutting down VMs", "all", why.all, "reason", cmp.Or(reason, "none of them could fail over"))
	limit := n.agent.LongestShutdown() + leaveTimeout
	if err := notifySystemd(n.process.Env, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (limit+exitTimeout).Microseconds())); err != nil {
		n.logger.Warn("systemd may end the agent before its VMs have shut down", "error", err)
	}
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := n.agent.Leave(within, why.all); err != nil {
		n.logger.Warn("this node's VMs can start on other nodes only after its lease expires", "error", err)
	}
}

// reason says why the guests are shut down; empty: they would keep running without the agent.
func (why stopped) reason(onStop string, agentNeeded func() string) string {
	switch {
	case why.all:
		return "the host is shutting down"
	case onStop == onStopLeave:
		return "on_stop is leave"
	}
	return agentNeeded()
}

// overruled is what on_stop makes of it.
func (why stopped) overruled(onStop string) stopped {
	switch onStop {
	case onStopLeave:
		return stopped{leave: true, all: why.all}
	case onStopStay:
		return stopped{}
	}
	return why
}

// whyStopped asks systemd.
func (n *node) whyStopped(ctx context.Context) stopped {
	if n.process.Env("NOTIFY_SOCKET") == "" {
		return stopped{} // somebody ended the process, and nobody knows what comes next
	}
	raw, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return stopped{}
	}
	jobs, err := plugins.RunProgram(ctx, SystemdTimeout, nil, "systemctl", "list-jobs", "--plain", "--no-legend", "--no-pager")
	if err != nil {
		n.logger.Warn("cannot get the stop reason from systemd; VMs keep running unless on_stop is set to leave", "error", err)
		return stopped{}
	}
	return whyByJobs(unitOf(string(raw)), string(jobs))
}

// unitOf is the service that a process belongs to, by its /proc/PID/cgroup.
func unitOf(cgroups string) string {
	for line := range strings.Lines(cgroups) {
		for dir := strings.TrimSpace(line); strings.Contains(dir, "/"); dir = path.Dir(dir) {
			if strings.HasSuffix(dir, ".service") {
				return path.Base(dir)
			}
			if dir == "/" {
				break
			}
		}
	}
	return ""
}

// whyByJobs reads the jobs of systemd: NUMBER UNIT TYPE STATE. A restart is one job of
// the type restart; the machine ends with a job that starts one of the targets below.
func whyByJobs(unit, jobs string) (why stopped) {
	const fieldUnit, fieldType, fields = 1, 2, 4
	ends := []string{"shutdown.target", "reboot.target", "poweroff.target", "halt.target", "kexec.target"}
	for line := range strings.Lines(jobs) {
		f := strings.Fields(line)
		if len(f) != fields {
			continue
		}
		why.leave = why.leave || unit != "" && f[fieldUnit] == unit && f[fieldType] == "stop"
		why.all = why.all || f[fieldType] == "start" && slices.Contains(ends, f[fieldUnit])
	}
	why.all = why.all && why.leave
	return why
}
