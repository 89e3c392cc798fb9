package lifecycle_test

import (
	"fmt"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// sanDir is where the simulated hosts of a region keep their shared volume group.
func sanDir(n *harness.Node) string { return filepath.Join(filepath.Dir(n.Dir), "san") }

// liveOnSAN takes a new guest on a SAN pool through everyday events, in a random order. It then stays there for the other operations.
func (w *world) liveOnSAN() {
	r := w.east
	g := w.createSharedGuest("san", "")
	events := w.sanEvents(g)
	for _, i := range w.random.Perm(len(events)) {
		w.writeTo(g, w.noise(4096))
		events[i]()
		w.check()
	}
	for _, s := range filter(list[api.Snapshot](r, "snapshots"), func(s api.Snapshot) bool { return s.VM == g.name }) {
		w.confirm(r, "vm snapshot delete %s %s", g.name, s.OwnName())
	}
	for _, pool := range []string{"local", "san"} {
		w.run(r, "volume move %s --pool %s", g.vm().Disks[0].Volume, pool)
		w.checkDisks(g)
	}
	w.keepIfRoom(g)
}

func (w *world) sanEvents(g *guest) []func() {
	r := g.region
	onlyIt := func(operation func()) func() { return w.only(g, operation) }
	return []func(){
		onlyIt(w.migrate), onlyIt(w.migrate), onlyIt(w.growDisk), onlyIt(w.snapshot), onlyIt(w.rollBack), onlyIt(w.rollBackWithMemory),
		onlyIt(w.trashAndRestore), onlyIt(w.rename),
		func() { w.checkCopy(g, fmt.Sprintf("backup restore %s --yes --name", w.backUpGuest(g).name)) },
		func() {
			w.setPower(g, false)
			w.checkCopy(g, "vm clone "+g.name)
			w.setPower(g, true)
		},
		func() {
			file := w.path(w.newName("export"))
			w.run(r, "vm export %s --out %s", g.name, file)
			w.checkCopy(g, "vm import "+file+" --pool san --new-macs --name")
		},
	}
}

// checkCopy completes a command with the name of a new VM, which must have the guest's bytes.
func (w *world) checkCopy(g *guest, command string) {
	copied := &guest{name: w.newName("copy"), region: g.region, disks: g.disks}
	w.run(g.region, "%s %s", command, copied.name)
	w.checkDisks(copied)
	w.confirm(g.region, "vm delete %s --purge", copied.name)
}
