package lifecycle_test

import (
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/sim"
)

func hasStandby(g *guest) bool { return g.vm().Standby != nil }

func (g *guest) standbyStatus() api.StandbyStatus {
	return get[api.StandbyStatus](g.region, "vms/"+g.name+"/standby")
}

// addStandby uses an RPO that no scenario reaches, so that the model knows what the standby holds.
func (w *world) addStandby() {
	g := pick(w, w.guests, func(g *guest) bool { return !hasStandby(g) })
	if g == nil {
		return
	}
	g.standby = true
	if declared(g) && w.coin() {
		w.apply(g)
	} else {
		w.run(g.region, "vm set %s --standby-rpo 24h --standby-wait 0s", g.name)
	}
	w.checkStandby(g)
}

func (w *world) removeStandby() {
	if g := pick(w, w.guests, hasStandby); g != nil {
		g.standby = false
		w.run(g.region, "vm set %s --no-standby", g.name)
	}
}

func (w *world) syncStandby() {
	if g := pick(w, w.guests, hasStandby); g != nil {
		w.checkStandby(g)
	}
}

// checkStandby checks that a sync leaves every disk on another node.
func (w *world) checkStandby(g *guest) {
	w.run(g.region, "standby sync %s", g.name)
	status := g.standbyStatus()
	if status.State != api.StandbyReady || status.Node == w.hostOf(g).Name || len(status.Volumes) != len(g.disks) {
		fail("a standby is not ready after a sync", "%+v", status)
	}
	for i, d := range g.vm().Disks {
		id := get[api.Meta](g.region, "volumes/"+status.Volumes[i]).ID
		got, err := sim.ReadBytes(filepath.Join(g.region.Node(status.Node).DataDir(), "pools/local/volumes", id+".qcow2"))
		check(err)
		compare("a standby has other bytes", "disk "+d.Name+" of vm "+g.name, got, g.disks[d.Name])
	}
}

// promoteStandby must keep the writes since the last round.
func (w *world) promoteStandby() {
	g := pick(w, w.guests, hasStandby)
	if g == nil {
		return
	}
	if g.running {
		w.writeTo(g, w.noise(mib/4))
	}
	former := w.hostOf(g)
	w.expectOtherVolumes(g)
	w.confirm(g.region, "standby promote %s", g.name)
	if w.hostOf(g) == former {
		fail("a promotion does not move the VM", "vm %s is on %s", g.name, former.Name)
	}
}

// expectOtherVolumes takes a guest's volumes out of the inventory, because those of its standby get their names.
func (w *world) expectOtherVolumes(g *guest) {
	for _, d := range g.vm().Disks {
		delete(w.inventory, item{g.region.name, "volume", get[api.Meta](g.region, "volumes/"+d.Volume).ID})
	}
}

// failOverToStandby cuts a host that has only this guest. The writes since the last round must return in a backup.
func (w *world) failOverToStandby() {
	g := pick(w, w.guests, running, hasStandby, func(g *guest) bool {
		host := w.hostOf(g)
		neighbor := func(other *guest) bool { return other != g && w.hostOf(other) == host }
		return len(g.region.hosts) == 3 && host != g.region.hosts[0] && !slices.ContainsFunc(w.guests, neighbor)
	})
	if g == nil {
		return
	}
	w.checkStandby(g)
	sent := maps.Clone(g.disks)
	w.writeTo(g, w.noise(mib/4))
	w.expectOtherVolumes(g)
	host := w.hostOf(g)
	w.note("# %s in %s is cut, confirmed to be off, and returns after the failover", host.Name, g.region.name)
	host.Kill()
	eventually(func() { w.confirm(g.region, "node confirm-off %s --reason cut", host.Name) })
	eventually(func() {
		if status := g.standbyStatus(); status.From == host.Name {
			fail("a VM does not fail over to its standby", "%+v", status)
		}
	})
	host.Start()
	host.Ready(time.Minute)
	eventually(func() { w.findDiverged(g) })
	diverged := w.backups[len(w.backups)-1]
	w.backups = w.backups[:len(w.backups)-1] // a later step may destroy its host
	for _, disk := range g.disks.names() {
		compare("a diverged backup has other bytes", "disk "+disk, w.restoreDisk(g.region, diverged.name, disk), g.disks[disk])
	}
	w.confirm(g.region, "backup delete %s", diverged.name)
	g.disks = sent
}
