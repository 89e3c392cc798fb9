package lifecycle_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

// The faults in this file destroy no disk, so every guest must keep every byte.

func (w *world) crashAgent() {
	r := pick(w, w.regions())
	w.crash(r, pick(w, r.Nodes))
}

func (w *world) crash(r *region, host *harness.Node) {
	w.note("# the agent of %s in %s crashes and restarts", host.Name, r.name)
	host.Kill()
	boot(host)
	r.awaitNodes()
}

// crashDuringTask kills the leader, the guest's node or another one just after work has begun.
func (w *world) crashDuringTask() {
	g := pick(w, w.guests)
	r := g.region
	host := pick(w, []*harness.Node{w.hostOf(g), r.Leader(), pick(w, r.hosts)})
	tasks := []string{"vm snapshot create %s " + w.newName("interrupted")}
	if w.atHome(g) {
		tasks = append(tasks, "backup create %s --store offsite --full", "backup restore --vm %s --replace --no-safety-backup --yes")
	}
	if len(r.hosts) > 1 {
		tasks = append(tasks, "vm migrate %s --copy-storage")
	}
	if hasStandby(g) {
		tasks = append(tasks, "standby sync %s", "standby promote %s --yes")
	}
	line := fmt.Sprintf(pick(w, tasks), g.name)
	if g.running {
		w.writeTo(g, w.noise(mib/2))
	}
	if strings.HasPrefix(line, "backup restore") {
		w.setPower(g, false)
		w.backUpGuest(g)
	}
	if !w.allowed(r, "%s", line) {
		return
	}
	before := w.locate(g)
	w.run(r, "%s --no-wait", line)
	harness.Pause(time.Duration(w.random.IntN(80)) * time.Millisecond)
	w.crash(r, host)
	w.awaitGuests(r)
	if strings.HasPrefix(line, "backup restore") && !maps.Equal(before, w.locate(g)) {
		g.wentBack()
	}
}

// awaitGuests follows the advice until every guest is back.
func (w *world) awaitGuests(r *region) {
	w.followAdvice(r, func() {
		w.checkIdle()
		for _, g := range w.guests {
			w.locateNow(g)
		}
	})
}

// loseQuorum stops a guest from its host while the other nodes are down.
func (w *world) loseQuorum() {
	g := pick(w, w.guests, running)
	if g == nil || len(g.region.Nodes) == 1 {
		return
	}
	r := g.region
	host := w.hostOf(g)
	w.writeTo(g, w.noise(4096))
	w.note("# all agents of %s except that of %s crash", r.name, host.Name)
	for _, n := range r.others(host) {
		n.Kill()
	}
	eventually(func() { w.run(r, "local vm stop %s --force --config %s", g.name, host.ConfigFile()) })
	g.running = false
	boot(r.others(host)...)
	r.awaitNodes()
	eventually(func() { // advice may edit the VM, and an edit overrides a local stop that the node has yet to submit
		if vm := g.vm(); vm.On() {
			fail("a local stop is forgotten", "vm %s is to be on", g.name)
		}
	})
	w.awaitGuests(r)
}

// powerCut hits a whole region, and may damage the newest record in the audit log of one node.
func (w *world) powerCut() {
	g := pick(w, w.guests)
	r := g.region
	marker := w.newName("marker")
	w.run(r, "vm set %s --description %s", g.name, marker)
	damaged := pick(w, r.Nodes)
	r.awaitReplica(damaged)
	w.note("# %s loses power", r.name)
	r.cutPower(r.Nodes...)
	if w.coin() {
		w.note("# the audit log of %s is damaged", damaged.Name)
		path := filepath.Join(damaged.DataDir(), "journal.db")
		data, err := os.ReadFile(path)
		check(err)
		check(os.WriteFile(path, bytes.ReplaceAll(data, []byte(marker), []byte("M"+marker[1:])), 0o600))
	}
	boot(r.Nodes...)
	r.awaitNodes()
	w.awaitGuests(r)
}

// damageStandby changes a standby behind the product's back. A scrub must repair it.
func (w *world) damageStandby() {
	g := pick(w, w.guests, hasStandby)
	if g == nil {
		return
	}
	w.checkStandby(g)
	damaged := pick(w, g.standbyCopies())
	w.note("# disk %s in the standby of vm %s is damaged", damaged.disk, g.name)
	g.sizeOf(damaged.disk).scatter(w.random.IntN(mib-sectorBytes), w.noise(sectorBytes), func(at int64, part []byte) {
		g.region.writeVolume(damaged.path, at, part)
	})
	for _, store := range g.region.stores() {
		if store.State.Node == g.standbyStatus().Node && store.State.Writable() && !slices.Contains(stores, store.Name) {
			w.try(g.region, "backup-store scrub %s", store.Name)
		}
	}
	w.followAdvice(g.region, func() {
		for _, s := range g.standbyCopies() {
			compare("a standby stays damaged", "disk "+s.disk+" of vm "+g.name, s.data, g.disks[s.disk])
		}
	})
}

// fillPool fills the pool of a host or the NAS, and then tries something that needs space. That may fail, but must lose nothing.
func (w *world) fillPool() {
	g := pick(w, w.guests)
	r := g.region
	host := pick(w, r.hosts)
	space, err := json.Marshal(sim.Space{SizeBytes: api.GiB, UsedBytes: api.GiB})
	check(err)
	dir := filepath.Join(host.DataDir(), "pools/local")
	lines := []string{"vm migrate %s --copy-storage", "standby sync %s", "standby promote %s --yes"}
	if len(w.disksIn(g, "nas")) > 0 && w.coin() {
		dir = r.nasDir()
		lines = []string{"vm migrate %s --copy-storage", "vm snapshot create %s " + w.newName("full")}
	}
	path := filepath.Join(dir, sim.SpaceFile)
	w.note("# the pool %s in %s is full", strings.TrimPrefix(dir, r.Dir+"/"), r.name)
	check(os.WriteFile(path, space, 0o600))
	w.crash(r, host) // it measures its pools when it starts
	line := pick(w, lines)
	if w.allowed(r, line, g.name) {
		w.try(r, line+" --timeout 3s", g.name)
	}
	check(os.Remove(path))
	w.crash(r, host)
	w.awaitGuests(r)
}
