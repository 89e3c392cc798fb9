//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAQEMUThatExitsAtItsStartHasNotCrashed(t *testing.T) {
	t.Parallel()
	g := startGuestsOn(t, 1)
	g.Must("vm", "create", "web", "--memory", "64MiB", "--disk", "4MiB")
	g.Must("vm", "set", "web", "--restart-attempts", "2")
	waitRunning(t, g.conn, "web", 2*time.Minute)
	g.Must("vm", "stop", "web", "--force")
	disks, err := filepath.Glob(filepath.Join(g.Nodes[0].DataDir(), "pools", "local", "volumes", "*.qcow2"))
	if err != nil || len(disks) != 1 {
		t.Fatal(disks, err)
	}
	const incompatibleFeatures = 72 // offset in the qcow2 header; only QEMU reads it
	image := fileBytes(t, disks[0])
	image[incompatibleFeatures] = 0x80
	if err := os.WriteFile(disks[0], image, 0o600); err != nil {
		t.Fatal(err)
	}

	g.Must("vm", "start", "web", "--no-wait")
	harness.Until(t, 2*time.Minute, "the VM is given up", func() (bool, string) {
		i := instanceOf(t, g.conn, "web")
		if i != nil && (i.Executing() || i.State == api.InstanceFailed && !strings.Contains(i.Reason, "qcow2")) {
			t.Fatalf("a VM that never ran is %s: %s", i.State, i.Reason)
		}
		return i != nil && i.GivenUp != nil, fmt.Sprintf("%+v", i)
	})
	t.Log(instanceOf(t, g.conn, "web").Reason)
	if starts := strings.Count(string(fileBytes(t, g.Nodes[0].LogFile())), "starting VM"); starts != 4 {
		t.Errorf("it was started %d times, want once before the damage, and three times after it", starts)
	}
}
