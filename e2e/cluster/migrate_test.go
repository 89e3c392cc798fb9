//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// runnersOf lists the nodes whose simulator executes the guest.
func runnersOf(t *testing.T, c *harness.Cluster, id string) (running, present []string) {
	t.Helper()
	for _, n := range c.Nodes {
		raw, err := os.ReadFile(filepath.Join(n.DataDir(), "sim", "domains", id+".json"))
		if err != nil {
			continue
		}
		var record struct{ State string }
		if err := json.Unmarshal(raw, &record); err != nil {
			t.Fatalf("record of the guest on %s: %v", n.Name, err)
		}
		present = append(present, n.Name)
		if record.State == api.InstanceRunning {
			running = append(running, n.Name)
		}
	}
	return running, present
}

// TestAVMMigratesInALoopUnderLoad: no restart, one runner, one copy of its disk.
func TestAVMMigratesInALoopUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	conn := c.Client(20 * time.Second)
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB", "--disk", "1GiB")
	was := waitRunning(t, conn, "web", time.Minute)
	load := harness.StartLoad(t, c, 2)
	at := was.Owner
	if r := c.Run("vm", "migrate", "web", "--to", at); r.Status == 0 || !strings.Contains(r.Stderr, "already on this node") {
		t.Errorf("to its own node: %v", r)
	}
	if r := c.Run("vm", "migrate", "web"); r.Status == 0 || !strings.Contains(r.Stderr, "--copy-storage") {
		t.Errorf("without its disk: %v", r)
	}
	if r := c.Must("vm", "migrate", "web", "--copy-storage", "--plan"); !strings.Contains(r.Stdout, "migrating from "+at) {
		t.Errorf("the plan is %v", r)
	}
	for range 6 {
		c.Must("vm", "migrate", "web", "--copy-storage")
		is := waitRunning(t, conn, "web", time.Minute)
		if is.Owner == at || !is.StartedAt.Equal(was.StartedAt) || is.Restarts != 0 {
			t.Fatalf("it was on %s since %v and is %+v", at, was.StartedAt, is)
		}
		at = is.Owner
		harness.Until(t, time.Minute, "only "+at+" has the guest and its disk", func() (bool, string) {
			running, present := runnersOf(t, c, is.Name)
			if len(running) > 1 {
				t.Fatalf("it runs on %v", running)
			}
			replicas, err := client.Resource[api.Replica](conn, api.KindReplica).All(t.Context(), client.ListOptions{})
			if err != nil {
				return false, err.Error()
			}
			var disks []string
			for _, r := range replicas.Items {
				if r.Kind == api.KindVolume {
					disks = append(disks, r.Node)
				}
			}
			return len(running) == 1 && len(present) == 1 && len(disks) == 1 && disks[0] == at, fmt.Sprintf("the guest is on %v, its disk on %v", present, disks)
		})
	}
	if r := c.Must("why", "vm/web"); !strings.Contains(r.Stdout, "migrating from") {
		t.Errorf("why does not tell of it: %s", r.Stdout)
	}
	load.Stop()
}

// awayTries is how often a node may be away for longer than its lease, because
// the machine is busy: what was to come to it does not, and says so.
const awayTries = 10

// awayTooLong reports whether a migration was given up because its destination
// was fenced before it came back.
func awayTooLong(task *api.Task) bool {
	return task.State == api.TaskFailed && task.Error != nil && strings.Contains(task.Error.Error(), "its lease expired")
}

// TestAMigrationSurvivesTheDeathOfAnyNode kills the source, the destination and
// the leader while the guest is prepared and while it is copied.
func TestAMigrationSurvivesTheDeathOfAnyNode(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "64MiB", "--disk", "1GiB")
	m := &mortal{Cluster: c, conn: c.Client(30 * time.Second)}
	m.was = waitRunning(t, m.conn, "web", time.Minute)
	for _, step := range []string{api.MigrationPhasePrepare, "left of"} {
		for _, victim := range []string{"source", "destination", "leader"} {
			for try := 1; !m.survives(t, step, victim); try++ {
				if try == awayTries {
					t.Fatalf("%s, %s: it was back too late each time", step, victim)
				}
			}
		}
	}
}

// mortal is a cluster whose nodes die while its VM migrates.
type mortal struct {
	*harness.Cluster
	conn *client.Client
	was  *api.Instance // as the VM began
}

// survives kills one who takes part in a migration, at a step of it. The
// migration is done after all; when it was given up because the victim was away
// for too long, the guest goes on where it was, and survives returns false.
func (m *mortal) survives(t *testing.T, step, victim string) bool {
	t.Helper()
	from := waitRunning(t, m.conn, "web", time.Minute).Owner
	to := m.Others(m.Node(from))[1]
	action, err := m.conn.MigrateVM(t.Context(), api.DefaultTenant, "web", api.MigrateArgs{Node: to.Name, CopyStorage: true, BandwidthBytesMax: 32 * api.MiB})
	if err != nil {
		t.Fatalf("%s, %s: %v", step, victim, err)
	}
	tasks := client.Resource[api.Task](m.conn, api.KindTask)
	harness.Until(t, time.Minute, "the task is at "+step, func() (bool, string) {
		task, _, err := tasks.Get(t.Context(), "", action.Task.Name, client.ReadOptions{Stale: true})
		if err != nil {
			return false, err.Error()
		}
		return strings.Contains(task.Step, step) || step == api.MigrationPhasePrepare && task.Step != "" || task.Ended(), task.Step
	})
	dies := to
	switch victim {
	case "source":
		dies = m.Node(from)
	case "leader":
		dies = m.Leader()
	}
	dies.Kill()
	dies.Start()
	dies.Ready(time.Minute)
	at := to.Name
	harness.Until(t, 2*time.Minute, "the migration is done after the death of the "+victim, func() (bool, string) {
		running, present := runnersOf(t, m.Cluster, m.was.Name)
		if len(running) > 1 {
			t.Fatalf("%s, %s: it runs on %v", step, victim, running)
		}
		task, _, err := tasks.Get(t.Context(), "", action.Task.Name, client.ReadOptions{Stale: true})
		switch {
		case err != nil:
			return false, err.Error()
		case awayTooLong(task):
			at = from
		case task.State == api.TaskFailed:
			t.Fatalf("%s, %s: the task failed: %v", step, victim, task.Error)
		}
		return task.Ended() && len(running) == 1 && len(present) == 1 && running[0] == at, task.State + " " + task.Step
	})
	if is := waitRunning(t, m.conn, "web", time.Minute); is.Owner != at || !is.StartedAt.Equal(m.was.StartedAt) || is.Restarts != 0 {
		t.Fatalf("%s, %s: it was started at %v and is %+v", step, victim, m.was.StartedAt, is)
	}
	return at == to.Name
}
