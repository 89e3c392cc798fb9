//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// many asks for a hundred VMs at once, a quarter of which run, then for snapshots of
// twenty and for fifty clones of a template. All of it is done, and nobody meets a lock.
func (g *guests) many(t *testing.T) {
	const vms, running, snapshots = 100, 25, 20
	g.apply(t, "config \"cluster\" {\n  cpu_overcommit = 16\n  cpu_baseline   = \"x86-64-v2\"\n}\n") // hosts may have one CPU
	name := func(n int) string { return fmt.Sprintf("one%d", n) }
	g.atOnce(t, "VMs", vms, running, func(n int) error {
		vm := &api.VM{Meta: api.Meta{Name: name(n)}, CPUs: 1, MemoryBytes: 32 * api.MiB, Graphics: "none", Disks: []api.Disk{{Name: "root", SizeBytes: api.MiB}}}
		if n >= running {
			vm.Power = api.PowerOff
		}
		_, err := client.Resource[api.VM](g.conn, api.KindVM).Put(t.Context(), vm)
		return err
	}, func() (done int, last string) {
		list, err := client.Resource[api.Instance](g.conn, api.KindInstance).All(t.Context(), client.ListOptions{})
		if err != nil {
			return 0, err.Error()
		}
		for _, i := range list.Items {
			if i.State == api.InstanceRunning {
				done++
			} else {
				last = fmt.Sprintf("%+v", i)
			}
		}
		return done, last
	})
	contains(t, g.Must("vm", "show", name(0)), "x86-64-v2") // the baseline of the cluster
	g.atOnce(t, "snapshots", snapshots, 0, func(n int) error {
		action, err := g.conn.TakeSnapshot(t.Context(), api.DefaultTenant, name(n), api.SnapshotArgs{Name: "all"})
		if err != nil {
			return err
		}
		task, err := g.conn.WaitTask(t.Context(), action.Task.Name, nil)
		if err == nil && (task.State != api.TaskDone || task.Attempt > 1) {
			err = fmt.Errorf("%s at attempt %d: %v", task.State, task.Attempt, task.Error)
		}
		return err
	}, nil)
	g.manyClones(t)
}

// manyClones makes fifty disks of one template at once, and boots guests from some of them.
func (g *guests) manyClones(t *testing.T) {
	t.Helper()
	const clones, started, says = 50, 5, "DISC-BOOTED the mold"
	disk, err := lab.HardDisk("the mold")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "mold")
	if err := os.WriteFile(file, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("image", "create", "mold", "--file", file, "--format", api.FormatRaw)
	g.Must("vm", "create", "mold", "--memory", "32MiB", "--image", "mold")
	g.saysVM(t, "mold", says)
	g.Must("vm", "stop", "mold", "--force")
	g.Must("image", "create", "cast", "--from-vm", "mold")
	copied := func(n int) string { return fmt.Sprintf("copy%d", n) }
	g.atOnce(t, "clones", clones, clones, func(n int) error {
		_, err := client.Resource[api.Volume](g.conn, api.KindVolume).Put(t.Context(), &api.Volume{Meta: api.Meta{Name: copied(n)}, Pool: "local",
			Image: "cast", Node: g.Nodes[n%2].Name})
		return err
	}, func() (done int, last string) {
		list, err := client.Resource[api.Replica](g.conn, api.KindReplica).All(t.Context(), client.ListOptions{})
		if err != nil {
			return 0, err.Error()
		}
		for _, r := range list.Items {
			switch {
			case !strings.HasPrefix(r.Of, "default/copy"):
			case r.State == api.ReplicaReady:
				done++
			default:
				last = fmt.Sprintf("%+v", r)
			}
		}
		return done, last
	})
	for n := range started {
		_, err := client.Resource[api.VM](g.conn, api.KindVM).Put(t.Context(), &api.VM{Meta: api.Meta{Name: copied(n)}, CPUs: 1, MemoryBytes: 32 * api.MiB,
			Disks: []api.Disk{{Name: "root", Volume: copied(n)}}})
		if err != nil {
			t.Fatal(err)
		}
	}
	for n := range started {
		g.saysVM(t, copied(n), says)
	}
}

// atOnce does something so many times at once, and waits until what is wanted of it is there.
func (g *guests) atOnce(t *testing.T, what string, many, wanted int, do func(n int) error, done func() (int, string)) {
	t.Helper()
	var all sync.WaitGroup
	began := time.Now()
	for n := range many {
		all.Go(func() {
			if err := do(n); err != nil {
				t.Errorf("%s, number %d: %v", what, n, err)
			}
		})
	}
	all.Wait()
	asked := time.Since(began)
	if done != nil {
		harness.Until(t, 4*time.Minute, "all of the "+what+" are there", func() (bool, string) {
			count, last := done()
			return count == wanted, fmt.Sprintf("%d of %d; %s", count, wanted, last)
		})
	}
	t.Logf("%d %s were asked for in %v and there after %v", many, what, asked.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
}
