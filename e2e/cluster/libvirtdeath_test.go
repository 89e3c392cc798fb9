//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/dir"
)

const (
	copying       = "left of"       // in the step of a task while the guest is copied
	standstillMax = 2 * time.Minute // of a guest, whoever is killed during its migration: 30 s beside what the machine stands still by itself
)

// runnerWatch asks each node's libvirt, all the time and beside debvisor, whether
// it executes the guest.
type runnerWatch struct {
	g      *guests
	id     string // of the guest
	looks  atomic.Int64
	double atomic.Pointer[string] // two nodes that executed it at once
}

// watchRunner watches until the test ends.
func watchRunner(t *testing.T, g *guests) *runnerWatch {
	t.Helper()
	w := &runnerWatch{g: g, id: g.vm.Name}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	t.Cleanup(func() { cancel(); <-ended })
	go func() {
		defer close(ended)
		d := &daemons{g: g, id: w.id, open: map[string]*libvirt.Libvirt{}}
		defer d.close()
		for ctx.Err() == nil {
			w.look(d)
			harness.Pause(10 * time.Millisecond)
		}
	}()
	return w
}

// look notes when one node executed the guest both before and after another
// one did.
func (w *runnerWatch) look(d *daemons) {
	before, between, after := d.states(), d.states(), d.states()
	w.looks.Add(1)
	for x := range before {
		for y := range between {
			if x != y && before[x] == libvirt.DomainRunning && between[y] == libvirt.DomainRunning && after[x] == libvirt.DomainRunning {
				found := fmt.Sprintf("the guest executed on %s and on %s at once", x, y)
				w.double.Store(&found)
			}
		}
	}
}

func (w *runnerWatch) check(t *testing.T) {
	t.Helper()
	if found := w.double.Load(); found != nil {
		t.Fatal(*found)
	}
}

// states is what each daemon that has the guest says of it now.
func (w *runnerWatch) states() map[string]libvirt.DomainState {
	d := &daemons{g: w.g, id: w.id, open: map[string]*libvirt.Libvirt{}}
	defer d.close()
	return d.states()
}

// daemons is connections to the libvirt of each node, which may be killed. One
// goroutine uses them.
type daemons struct {
	g    *guests
	id   string
	open map[string]*libvirt.Libvirt
}

func (d *daemons) states() map[string]libvirt.DomainState {
	out := map[string]libvirt.DomainState{}
	for i, n := range d.g.Nodes {
		c := d.open[n.Name]
		if c == nil {
			c = libvirt.NewWithDialer(dialers.NewLocal(dialers.WithSocket(d.g.lab.Sockets()[i])))
			if c.Connect() != nil {
				continue // it was killed
			}
			d.open[n.Name] = c
		}
		domain, err := c.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(d.id)))
		if err == nil {
			var state int32
			if state, _, err = c.DomainGetState(domain, 0); err == nil {
				out[n.Name] = libvirt.DomainState(state)
			}
		}
		if err != nil && !libvirt.IsNotFound(err) {
			_ = c.Disconnect()
			delete(d.open, n.Name)
		}
	}
	return out
}

func (d *daemons) close() {
	for _, c := range d.open {
		_ = c.Disconnect()
	}
}

// away is the node of the two on the observed network where the guest is not.
func (g *counting) away() string {
	if g.vm.Owner == g.Nodes[0].Name {
		return g.Nodes[1].Name
	}
	return g.Nodes[0].Name
}

// begin asks for a slow migration and waits for a step of it; empty: any.
func (g *counting) begin(t *testing.T, step string, shared ...bool) (to, name string) {
	t.Helper()
	to = g.away()
	action, err := g.conn.MigrateVM(t.Context(), api.DefaultTenant, "web", api.MigrateArgs{Node: to, CopyStorage: len(shared) == 0, BandwidthBytesMax: moveBandwidth})
	if err != nil {
		t.Fatal(err)
	}
	name = action.Task.Name
	took := harness.Until(t, 3*time.Minute, "the migration is under way", func() (bool, string) {
		is, err := g.task(t, name)
		if err != nil {
			return false, err.Error()
		}
		if is.Ended() {
			t.Fatalf("the migration ended too early: %+v", is)
		}
		return is.Step != "" && strings.Contains(is.Step, step), fmt.Sprintf("%+v", *is)
	})
	if took > 20*time.Second {
		t.Logf("it took %v until %q", took.Round(time.Millisecond), step)
	}
	return to, name
}

func (g *counting) task(t *testing.T, name string) (*api.Task, error) {
	row, _, err := client.Resource[api.Task](g.conn, api.KindTask).Get(t.Context(), "", name, client.ReadOptions{Stale: true})
	return row, err
}

// ends waits until a task has ended.
func (g *counting) ends(t *testing.T, name string) *api.Task {
	t.Helper()
	var is *api.Task
	took := harness.Until(t, 3*time.Minute, "the task has ended", func() (bool, string) {
		row, err := g.task(t, name)
		if err != nil {
			return false, err.Error()
		}
		is = row
		return is.Ended(), fmt.Sprintf("%s, attempt %d: %s %v", is.State, is.Attempt, is.Step, is.Error)
	})
	t.Logf("%s after another %v, attempt %d, silent for %v at most", is.State, took.Round(time.Millisecond), is.Attempt, g.silence(t))
	return is
}

// silence is how long the guest gave no answer at most, since it was asked last.
func (g *counting) silence(t *testing.T) time.Duration {
	t.Helper()
	d := g.lan.silence().Round(time.Millisecond)
	if d > standstillMax {
		t.Errorf("the guest was silent for %v", d)
	}
	return d
}

// plansItsPause checks that a plan warns of a long pause exactly if the guest's QEMU needs one.
func (g *counting) plansItsPause(t *testing.T) {
	qemu, err := g.daemon(g.owner()).ConnectGetVersion()
	if err != nil {
		t.Fatal(err)
	}
	r := g.Must("vm", "migrate", "web", "--to", g.away(), "--copy-storage", "--plan")
	want := g.vm.Acceleration == "tcg" && qemu < 9_000_000
	if strings.Contains(r.Stdout+r.Stderr, "vm web: paused until all memory is copied") != want {
		t.Errorf("with %s and QEMU %d, want a warning: %t\n%v", g.vm.Acceleration, qemu, want, r)
	}
}

// overAndBack moves the guest with the options that people use against long
// pauses.
func (g *counting) overAndBack(t *testing.T) {
	g.lan.silence()
	for range 2 {
		to := g.away()
		r := g.Must("vm", "migrate", "web", "--to", to, "--copy-storage", "--auto-converge", "--downtime-limit", "1s")
		t.Logf("moved to %s within %v, silent for %v at most", to, r.Took.Round(time.Millisecond), g.silence(t))
		g.arrived(t, to)
	}
}

// cannot asks for what is refused, with the reason, before anything moves.
func (g *counting) cannot(t *testing.T) {
	for _, test := range []struct {
		to, want string
		options  []string
	}{
		{g.vm.Owner, "already on this node", []string{"--copy-storage"}},
		{"node3", "the node has no bridge " + lanBridge, []string{"--copy-storage"}},
		{g.away(), "--copy-storage", nil},
		{"node9", "node9", []string{"--copy-storage"}},
	} {
		r := g.Run(append([]string{"vm", "migrate", "web", "--to", test.to}, test.options...)...)
		if r.Status == 0 || !strings.Contains(r.Stderr, test.want) {
			t.Errorf("want it refused with %q:\n%v", test.want, r)
		}
	}
	g.Must("network", "create", "card", "--bridge", "uplink0")
	g.Must("vm", "create", "lost", "--memory", "32MiB", "--network", "card", "--node", g.vm.Owner, "--no-wait")
	harness.Until(t, time.Minute, "a VM on a card of the node has no place, and why", func() (bool, string) {
		r := g.Run("why", "vm/lost")
		return strings.Contains(r.Stdout, "uplink0 on the node is not a bridge"), r.String()
	})
	g.Must("vm", "delete", "lost", "--yes")
	if states := g.runner.states(); len(states) != 1 {
		t.Errorf("after refusals the guest is at %v", states)
	}
	g.arrived(t, g.vm.Owner)
}

// cancelled cancels a migration half way, twice. No snapshot is taken meanwhile.
func (g *counting) cancelled(t *testing.T) {
	_, name := g.begin(t, copying)
	if _, err := g.conn.TakeSnapshot(t.Context(), api.DefaultTenant, "web", api.SnapshotArgs{Name: "late"}); api.AsError(err).Code != api.CodeConflict {
		t.Errorf("a snapshot of a guest that moves: %v, want a conflict", err)
	}
	g.Must("task", "cancel", name)
	if r := g.Run("task", "cancel", name); r.Status != 4 {
		t.Errorf("cancelled twice: %v, want exit status 4", r)
	}
	if is := g.ends(t, name); is.State != api.TaskCancelled {
		t.Errorf("the task is %+v", is)
	}
	if r := g.Run("task", "cancel", name); r.Status != 4 {
		t.Errorf("cancelled after its end: %v, want exit status 4", r)
	}
	g.arrived(t, g.vm.Owner)
}

// killed kills one who takes part in a migration, at a step of it. The migration
// is done after all once the victim is back, if that is before its lease ends.
func (g *counting) killed(victim, step string) func(*testing.T) {
	return func(t *testing.T) {
		for try := 1; ; try++ {
			from := g.vm.Owner
			to, name := g.begin(t, step)
			if victim == "leader" {
				g.revive(t, g.Leader())
			} else {
				g.strike(t, victim, from, to)
			}
			is := g.ends(t, name)
			if awayTooLong(is) && try < awayTries {
				t.Logf("the %s was back too late: %v", victim, is.Error)
				g.arrived(t, from)
				continue
			}
			if is.State != api.TaskDone {
				t.Fatalf("after the death of the %s the migration is %s: %v", victim, is.State, is.Error)
			}
			g.arrived(t, to)
			if is.Attempt >= 2 || victim == "leader" || step != copying {
				return
			}
			if try >= awayTries { // the busy machine was through with it before the victim was killed
				t.Fatalf("the migration was not broken by the death of the %s: %+v", victim, is)
			}
		}
	}
}

// revive kills nodes, all before the first comes back. One may be named twice.
func (g *counting) revive(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	g.reviveAfter(t, func() {}, nodes...)
}

// reviveAfter is revive with something to do before the first comes back.
func (g *counting) reviveAfter(t *testing.T, meanwhile func(), nodes ...*harness.Node) {
	t.Helper()
	slices.SortFunc(nodes, func(a, b *harness.Node) int { return strings.Compare(a.Name, b.Name) })
	nodes = slices.Compact(nodes)
	for _, n := range nodes {
		n.Kill()
	}
	meanwhile()
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		n.Ready(time.Minute)
	}
}

func (g *counting) reviveLibvirt(t *testing.T, node string) {
	t.Helper()
	for i, n := range g.Nodes {
		if n.Name != node {
			continue
		}
		if err := g.lab.Nodes()[i].Kill(); err != nil {
			t.Fatal(err)
		}
		if err := g.lab.Nodes()[i].Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// diesForGood kills the destination half way and does not start it again: the
// guest goes on where it was. The node finds nothing to do once it is back.
func (g *counting) diesForGood(t *testing.T) {
	from := g.vm.Owner
	to, name := g.begin(t, copying)
	g.Node(to).Kill()
	g.counts(t)
	g.counts(t)
	if is := waitRunning(t, g.conn, "web", time.Minute); is.Owner != from || !is.StartedAt.Equal(g.vm.StartedAt) {
		t.Errorf("without its destination the guest is %+v", is)
	}
	g.Run("task", "cancel", name) // it may have failed by itself
	if is := g.ends(t, name); is.State == api.TaskDone {
		t.Errorf("the task is done without its destination: %+v", is)
	}
	g.Node(to).Start()
	g.Node(to).Ready(time.Minute)
	g.arrived(t, from)
}

// drained empties the node of the guest, and the other one after it.
func (g *counting) drained(t *testing.T) {
	for range 2 {
		from, to := g.vm.Owner, g.away()
		g.Must("node", "drain", from, "--reason", "new memory")
		g.arrived(t, to)
		g.Must("node", "undrain", from)
	}
}

// sharedDisk moves the disk to a pool that all nodes see, and then the guest
// without it.
func (g *counting) sharedDisk(t *testing.T) {
	pool := filepath.Join(g.Dir, "shared")
	if err := os.MkdirAll(pool, 0o711); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(pool, dir.SharedMark), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("pool", "create", "everywhere", "--path", pool, "--shared")
	g.diskMoves(t, "node", 0, "everywhere")
	for range 2 {
		to := g.away()
		g.Must("vm", "migrate", "web", "--to", to)
		g.arrived(t, to)
	}
	to, name := g.begin(t, copying, true)
	g.revive(t, g.Node(g.vm.Owner))
	if is := g.ends(t, name); is.State != api.TaskDone {
		t.Fatalf("on a shared disk the migration is %s: %v", is.State, is.Error)
	}
	g.arrived(t, to)
}
