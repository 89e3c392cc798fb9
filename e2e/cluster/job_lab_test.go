//go:build lab

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// runsJobs runs commands through the guest agent of the VM web.
func (g *guests) runsJobs(t *testing.T) {
	value := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(value, []byte("hunter2-hunter2"), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("secret", "put", "job-token", "--file", value)
	var vm api.VM
	decode(t, g.Must("vm", "show", "web", "-o", "json"), &vm)
	labels := "managed-by=" + vm.Labels["managed-by"]
	schedule := func(args ...string) {
		g.Must(append([]string{"job", "schedule", "inside", "--vms", labels}, args...)...)
	}
	schedule("--secret-env", "TOKEN=job-token", "--", "sh", "-c", `echo "$DEBVISOR_JOB on $(hostname): $TOKEN ${#TOKEN}" >&2; exit 3`)
	contains(t, g.Wants(3, "job", "execute", "inside", "--wait"), "inside on tiny: [secret] 15")
	schedule("--", "no-such-program")
	hasText(t, g.Wants(1, "job", "execute", "inside", "--wait").Stderr, "did not start the command")
	schedule("--timeout", "1s", "--", "sleep", "20")
	hasText(t, g.Wants(124, "job", "execute", "inside", "--wait").Stderr, "may still be running")
	g.Must("job", "delete", "inside", "--yes")
}

// allowHostCommands turns the switch on in the configuration of both hosts.
func (in *installation) allowHostCommands() {
	in.first.must("debvisor job schedule id --on each -- id -un")
	hasText(in.t, in.first.must("! debvisor job execute id --wait 2>&1"), "host commands are off")
	for _, h := range []stockHost{in.second, in.first} {
		h.must("echo 'host_commands = true' >>/etc/debvisor/agent.hcl && systemctl restart debvisor")
	}
	in.first.until("debvisor job execute id --wait")
}

// runsHostJobs runs commands outside the sandbox of the shipped unit, and restarts the agent under one of them.
func (in *installation) runsHostJobs() {
	h := in.first
	h.must("debvisor job schedule id --on each --user nobody -- id -un")
	hasText(in.t, h.must("debvisor job execute id --wait"), "host1: nobody", "host2: nobody")
	h.write("job.sh", strings.NewReader(
		"setsid sleep 54321 & echo before >/etc/job-ran; until [ -e /run/job-go ]; do sleep 1; done; echo after; exit 3"))
	h.must(`debvisor node label host1 jobs=yes; debvisor job schedule long --nodes jobs=yes -- sh "$PWD/job.sh"`)
	h.must("debvisor job execute long")
	h.until("grep before /etc/job-ran && pgrep -f '^sleep 54321'")
	h.must("systemctl restart debvisor")
	h.until("debvisor job status long && touch /run/job-go")
	hasText(in.t, h.must("debvisor job logs long -f; debvisor job history long"), "after", "exit code 3")
	h.until("! pgrep -f '^sleep 54321' && ! systemctl list-units --all | grep debvisor-job-")
	h.must(`debvisor job schedule long --timeout 2s --nodes jobs=yes -- sh -c 'trap "" TERM; sleep 600'`)
	hasText(in.t, h.must("! debvisor job execute long --wait 2>&1"), "timed_out")
}
