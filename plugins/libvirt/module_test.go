//go:build lab

package libvirt_test

import (
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// fillModules makes the guest keep more than it was started with memory for, and
// prints what that is.
const (
	fillModules = "mkdir /full; mount -t tmpfs -o size=250m none /full; dd if=/dev/urandom of=/tmp/one bs=1M count=1 2>/dev/null; " +
		"for i in $(seq 160); do cat /tmp/one; done >/full/all; md5sum </full/all | cut -c1-32"
	checkModules = "md5sum </full/all | cut -c1-32"
)

// moduled is a guest on one of two machines that holds something in memory that was
// plugged into it.
type moduled struct {
	machines [2]*machine
	hs       [2]*libvirt.Hypervisor
	spec     plugins.DomainSpec
	kept     int // MiB that the guest's kernel keeps for itself
	sum      string
}

func (g *moduled) plug(t *testing.T, at, mib int) {
	t.Helper()
	g.spec.MemoryBytes = int64(mib) * api.MiB
	if d := given(t, g.hs[at], &g.spec); len(d.Pending) > 0 || len(d.Drift) > 0 {
		t.Fatalf("%d MiB: got pending %q, drift %q, want neither", mib, d.Pending, d.Drift)
	}
	awaitMemory(t, g.hs[at], g.spec.ID, mib-g.kept)
}

func (g *moduled) move(t *testing.T, from, to int) {
	t.Helper()
	plugintest.Move(t, g.hs[from], g.hs[to], &g.spec)
}

func (g *moduled) whole(t *testing.T, at int, when string, mib int) {
	t.Helper()
	if got := typed(t, g.hs[at], g.spec.ID, checkModules); got != g.sum || len(g.sum) != 32 {
		t.Errorf("%s the guest holds %q, and was given %q", when, got, g.sum)
	}
	awaitMemory(t, g.hs[at], g.spec.ID, mib-g.kept)
}

// TestModulesOfMemoryMoveAndAreKept plugs memory into a guest that then holds
// something there. That is whole after a migration, and after a revert to a
// snapshot with memory, taken here and gone back to on the other machine; and
// more can be plugged in there.
func TestModulesOfMemoryMoveAndAreKept(t *testing.T) {
	t.Parallel()
	g := &moduled{}
	for i, m := range twoMachines(t) {
		m.alwaysLive = false
		g.machines[i], g.hs[i] = m, m.open(t).(*libvirt.Hypervisor)
		defer func() { _ = g.hs[i].Close() }()
	}
	g.spec = g.machines[0].spec(t)
	g.machines[0].blankDisks(t, &g.spec, "root")
	g.spec.MemoryBytes, g.spec.MemoryMaxBytes, g.spec.MemoryHotplug = 192*api.MiB, 448*api.MiB, true
	g.spec.Boot.Args += " memhp_default_state=online"
	if err := g.hs[0].Start(t.Context(), g.spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, g.hs[0], g.spec.ID, "GUEST-READY")
	g.kept = 192 - memoryOf(t, g.hs[0], g.spec.ID)
	g.plug(t, 0, 320)
	g.sum = typed(t, g.hs[0], g.spec.ID, fillModules)
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: g.spec.ID, Disks: g.spec.Disks, Memory: true}
	taken, err := g.hs[0].Snapshot(t.Context(), snapshot)
	if err != nil {
		t.Fatal(err)
	}
	if taken.MemoryBytes < 160*api.MiB {
		t.Errorf("%d bytes of memory were kept, the guest holds more", taken.MemoryBytes)
	}
	snapshot.Machine = taken.Machine

	g.move(t, 0, 1)
	g.whole(t, 1, "after a migration", 320)
	g.plug(t, 1, 448)
	typed(t, g.hs[1], g.spec.ID, "echo lost >/full/all")
	g.move(t, 1, 0)
	awaitMemory(t, g.hs[0], g.spec.ID, 448-g.kept)
	g.move(t, 0, 1)

	if _, err := g.hs[1].Stop(t.Context(), g.spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if err := g.hs[1].RevertSnapshot(t.Context(), snapshot); err != nil {
		t.Fatal(err)
	}
	g.spec.Gen, g.spec.MemoryBytes = g.spec.Gen+1, 320*api.MiB
	if err := g.hs[1].StartSnapshot(t.Context(), g.spec, snapshot); err != nil {
		t.Fatal(err)
	}
	g.whole(t, 1, "after a revert", 320)
	if d := given(t, g.hs[1], &g.spec); len(d.Pending) > 0 || len(d.Drift) > 0 {
		t.Errorf("after a revert: got pending %q, drift %q", d.Pending, d.Drift)
	}
	g.move(t, 1, 0)
	g.whole(t, 0, "after a revert and a migration", 320)
}
