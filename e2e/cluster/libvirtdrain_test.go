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
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// drainedTogether empties a node of four guests, two at a time. Their disks are there alone, and
// so are copied. All but one have nothing to boot, which takes long here, and a disk full of numbers.
// One of these is off, and that and another one have a snapshot with memory, which they go back to afterwards.
func (g *counting) drainedTogether(t *testing.T) {
	const parallel, numbers = 2, 20000
	from, to := g.vm.Owner, g.away()
	content := filepath.Join(t.TempDir(), "numbers")
	if err := os.WriteFile(content, numbered(numbers), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("image", "create", "numbers", "--file", content, "--format", api.FormatRaw)
	g.Must("node", "drain", to) // it is empty: so the others start beside the guest
	was := map[string]*api.Instance{"mate1": nil, "mate2": nil, "mate3": nil}
	for name := range was {
		g.Must("vm", "create", name, "--memory", "32MiB", "--image", "numbers", "--network", "lan", "--no-wait")
	}
	for name := range was {
		was[name] = waitRunning(t, g.conn, name, time.Minute)
	}
	for _, name := range []string{"mate2", "mate3"} {
		g.Must("vm", "snapshot", "create", name, "before", "--memory")
	}
	g.Must("vm", "stop", "mate3", "--force")
	g.Must("node", "undrain", to)
	began := time.Now()
	r := g.Must("node", "drain", from, "--parallel", fmt.Sprint(parallel))
	moves, most := g.movesSince(t, began)
	if moves != len(was)+1 || most != parallel {
		t.Errorf("%d guests moved, %d of them at once, want %d and %d", moves, most, len(was)+1, parallel)
	}
	g.arrived(t, to)
	for name, before := range was {
		is := instanceOf(t, g.conn, name)
		if before.Owner != from || is == nil || is.Owner != to || is.StartedAt.Equal(before.StartedAt) == (name == "mate3") || is.Restarts != 0 {
			t.Errorf("%s was %+v and is %+v, want it moved from %s to %s", name, before, is, from, to)
		}
		g.diskIsAt(t, name+"-root", to, numbers)
	}
	for _, name := range []string{"mate2", "mate3"} {
		g.Must("vm", "snapshot", "revert", name, "before", "--yes")
		waitRunning(t, g.conn, name, time.Minute)
		g.diskIsAt(t, name+"-root", to, numbers)
	}
	t.Logf("%d guests were moved within %v, the first of them silent for %v at most", moves, r.Took.Round(time.Millisecond), g.silence(t))
	g.Must("node", "undrain", from)
	for name := range was {
		g.Must("vm", "delete", name, "--yes")
	}
	g.Must("image", "delete", "numbers", "--yes")
}

// diskIsAt checks that a volume is on that node alone, with its numbers.
func (g *counting) diskIsAt(t *testing.T, name, node string, numbers int) {
	t.Helper()
	volume, _, err := client.Resource[api.Volume](g.conn, api.KindVolume).Get(t.Context(), api.DefaultTenant, name, client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var files []string
	harness.Until(t, time.Minute, "volume "+name+" is on "+node+" alone", func() (bool, string) {
		files = g.dataFiles(t, volume.ID)
		return len(files) == 1 && strings.HasPrefix(files[0], g.Node(node).Dir), strings.Join(files, " ")
	})
	holdsNumbers(t, files[0], 0, numbers)
}

// movesSince counts the migrations since then, and how many of them went on at once.
func (g *counting) movesSince(t *testing.T, then time.Time) (moves, most int) {
	t.Helper()
	all, err := client.Resource[api.Task](g.conn, api.KindTask).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, one := range all.Items {
		if one.Verb != api.TaskMigrate || one.StartedAt.Before(then) {
			continue
		}
		moves++
		beside := 0
		for _, other := range all.Items {
			if other.Verb == api.TaskMigrate && !other.StartedAt.After(one.StartedAt) && other.EndedAt.After(one.StartedAt) {
				beside++
			}
		}
		most = max(most, beside)
	}
	return moves, most
}
