//go:build e2e

package cluster_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/falseclock"
)

// TestWorkContinuesAfterAllClocksWereAhead takes a backup while the clocks are ahead, and corrects them.
func TestWorkContinuesAfterAllClocksWereAhead(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			c := harness.Start(t, harness.Options{Nodes: nodes})
			c.Must("vm", "create", "web", "--memory", "64MiB", "--disk", "8MiB")
			c.Must("backup-store", "create", "vault", "--url", filepath.Join(dir, "vault"), "--recovery-key-out", filepath.Join(dir, "key"))
			c.Must("job", "schedule", "tick", "--every", "2s", "--", "true")
			var clocks []*falseclock.Clock
			for _, n := range c.Nodes {
				clock := falseclock.Of(t, n.PID())
				clock.Ahead(8 * time.Hour)
				clocks = append(clocks, clock)
			}
			awaitSlotAfter(t, c, time.Now().Add(7*time.Hour))
			first := timeOfNewBackup(t, c, "first")
			for _, clock := range clocks {
				clock.Ahead(0)
			}
			awaitSlotAfter(t, c, first.Add(15*time.Second))
			if list := c.Must("backup", "list").Stdout; regexp.MustCompile(`\s0s\s`).MatchString(list) {
				t.Errorf("the backup looks new:\n%s", list)
			}
			if second := timeOfNewBackup(t, c, "second"); !second.After(first) {
				t.Errorf("retention would drop the newest backup: it is dated %v, the older one %v", second, first)
			}
			c.Must("key", "create", "short", "--role", "viewer", "--expires", "1h")
		})
	}
}

func timeOfNewBackup(t *testing.T, c *harness.Cluster, name string) time.Time {
	t.Helper()
	c.Must("backup", "create", "web", "--store", "vault", "--name", name)
	all, err := client.Resource[api.Backup](c.Client(time.Minute), api.KindBackup).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range all.Items {
		if b.Name == name {
			return b.Time
		}
	}
	t.Fatalf("no backup %s", name)
	return time.Time{}
}

func awaitSlotAfter(t *testing.T, c *harness.Cluster, after time.Time) {
	t.Helper()
	runs := client.Resource[api.JobRun](c.Client(time.Minute), api.KindJobRun)
	harness.Until(t, time.Minute, fmt.Sprint("a slot fires after ", after), func() (bool, string) {
		all, err := runs.All(t.Context(), client.ListOptions{})
		if err != nil {
			return false, err.Error()
		}
		for _, run := range all.Items {
			if run.Slot.After(after) {
				return true, ""
			}
		}
		return false, "none has"
	})
}
