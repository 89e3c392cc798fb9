//go:build lab

package libvirt_test

import (
	"context"
	"net"
	"sync"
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

// still sends guests that stand still from the first byte to the last.
//
// QEMU before 9.0 can lose what an emulated processor writes while it migrates:
// after some of the bits that say which pages were written are cleared, the
// processor does not set them again until it forgets its translations (mended in
// QEMU's commit 03bfc2188f06). On a busy machine the kernel's own writes are enough
// for that. KVM is another matter.
type still struct {
	*libvirt.Hypervisor
	halt func()
}

func (s still) Send(ctx context.Context, out plugins.Departure) error {
	out.Control = &firstWrite{Conn: out.Control, before: sync.OnceFunc(s.halt)}
	return s.Hypervisor.Send(ctx, out)
}

// firstWrite is the control stream, whose first word is the guest's description: a
// guest that stands still before that is refused.
type firstWrite struct {
	net.Conn
	before func()
}

func (w *firstWrite) Write(p []byte) (int, error) {
	w.before()
	return w.Conn.Write(p)
}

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
	halt := func() {
		c := g.machines[from].client(t)
		if err := c.DomainSuspend(g.machines[from].domain(t, c, g.spec.ID)); err != nil {
			t.Error(err)
		}
	}
	plugintest.Move(t, still{g.hs[from], halt}, g.hs[to], &g.spec)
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
