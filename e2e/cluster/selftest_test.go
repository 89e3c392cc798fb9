//go:build e2e

package cluster_test

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const selftestPatience = 10 * time.Minute

func startSelftest(t *testing.T, c *harness.Cluster, args ...string) (p *harness.Process, output string) {
	output = filepath.Join(t.TempDir(), "output")
	return harness.StartProcess(t, output, c.Env, harness.Binary(t), append([]string{"selftest"}, args...)...), output
}

// wantChecks runs the self-test, and compares the states of the rows whose names begin with the keys.
func wantChecks(t *testing.T, c *harness.Cluster, want map[string]string, meanwhile ...func(*harness.Process)) {
	t.Helper()
	p, output := startSelftest(t, c)
	for _, disturb := range meanwhile {
		disturb(p)
	}
	p.Exit(t, selftestPatience)
	table := readFile(t, output)
	t.Log(table)
	want["cleanup"] = "ok"
	for name, state := range want {
		if !strings.Contains(table, "\n"+name) {
			t.Errorf("there is no check %q", name)
		}
		for row := range strings.Lines(table) {
			if strings.HasPrefix(row, name) && !strings.Contains(row, "  "+state+" ") {
				t.Errorf("want %s: %s", state, row)
			}
		}
	}
	wantNoLeftovers(t, c)
}

func wantNoLeftovers(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, noun := range []string{"vm", "volume", "image", "network", "backup", "trash"} {
		for row := range strings.Lines(c.Must(noun, "list").Stdout) {
			if strings.Contains(row, "selftest-") && !strings.Contains(row, "deleting") {
				t.Errorf("left behind: %s %s", noun, row)
			}
		}
	}
}

func TestTheSelftestTouchesNoOtherVMAndCleansUpAfterCtrlC(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	r.do("backup-store create vault --url " + t.TempDir() + " --out " + filepath.Join(t.TempDir(), "key"))
	r.do("pool create san --driver san --volume-group vms")
	r.do("vm create selftest --memory 64MiB")
	before := r.instanceOf("selftest")
	r.Wants(3, "selftest", "--pool", "missing")
	wantChecks(t, r.Cluster, map[string]string{"kvm": "failed", "pool": "ok", "pool san on node3": "ok", "migration": "ok",
		"backup": "ok", "restore": "ok"})
	for _, step := range []string{"upload", "pool", "backup", "restore", "migration"} {
		p, _ := startSelftest(t, r.Cluster)
		harness.Until(t, time.Minute, step, func() (bool, string) { return strings.Contains(p.Log(), "testing: "+step), p.Log() })
		if err := syscall.Kill(p.PID(), syscall.SIGINT); err != nil {
			t.Fatal(err)
		}
		if status := p.Exit(t, selftestPatience); status != 130 {
			t.Errorf("status %d: %s", status, p.Log())
		}
		wantNoLeftovers(t, r.Cluster)
	}
	if after := r.instanceOf("selftest"); !after.StartedAt.Equal(before.StartedAt) || after.Gen != before.Gen {
		t.Errorf("another VM has changed: %+v", after)
	}
}

func TestTheFenceTestResetsOnlyASpareNode(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSupervised(t, nobody)
		refuses := func(why string, args ...string) {
			t.Helper()
			if r := s.Wants(4, append([]string{"selftest", "--fence"}, args...)...); !strings.Contains(r.Stderr, why) {
				t.Errorf("want %q: %v", why, r)
			}
		}
		s.Must("vm", "create", "web", "--memory", "64MiB", "--node", "node2")
		refuses("has VMs", "node2", "--yes")
		refuses("not confirmed", "node1")

		p, _ := startSelftest(t, s.Cluster, "--fence", "node1", "--yes")
		s.Nodes[0].Gone(time.Minute)
		s.pull(0)
		s.restore(0)
		if p.Exit(t, time.Minute) != 0 || strings.Contains(s.Must("node", "show", "node1", "-o", "json").Stdout, "unschedulable") {
			t.Error("the test has failed, or has left the node cordoned")
		}
		t.Log(p.Log())

		s.pull(2)
		refuses("quorum", "node1", "--yes")
	})
}
