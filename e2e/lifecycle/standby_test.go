package lifecycle_test

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
)

func hasStandby(g *guest) bool { return g.vm().Standby != nil }

func (g *guest) standbyStatus() api.StandbyStatus {
	return get[api.StandbyStatus](g.region, "vms/"+g.name+"/standby")
}

type standbySettings struct{ rpo, wait, maxLoss string }

// automatic has an RPO that no scenario reaches, so that the model knows what the standby holds.
var automatic = standbySettings{"24h", "0s", "120h"}

func (w *world) addStandby() {
	if g := pick(w, w.guests, movable, w.allLocal, func(g *guest) bool { return !hasStandby(g) }); g != nil {
		w.addStandbyTo(g)
	}
}

func (w *world) addStandbyTo(g *guest) {
	w.setStandby(g, pick(w, []standbySettings{automatic, {"1m", "2m", "5m"}, {"24h", "0s", "0s"}}))
}

func (w *world) setStandby(g *guest, s standbySettings) {
	g.standby = s
	if declared(g) && w.coin() {
		w.apply(g)
	} else {
		w.run(g.region, "vm set %s --standby-rpo %s --standby-wait %s --standby-max-loss %s", g.name, s.rpo, s.wait, s.maxLoss)
	}
	w.checkStandby(g)
}

func (w *world) removeStandby() {
	if g := pick(w, w.guests, hasStandby); g != nil {
		g.standby = standbySettings{}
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
	for _, s := range g.standbyCopies() {
		compare("a standby has other bytes", "disk "+s.disk+" of vm "+g.name, s.data, g.disks[s.disk])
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
	w.confirm(g.region, "standby promote %s --accept-loss=%t", g.name, w.coin())
	if w.hostOf(g) == former {
		fail("a promotion does not move the VM", "vm %s is on %s", g.name, former.Name)
	}
}

// failOverToStandby cuts a host that has only this guest. The writes since the last round must return in a backup.
func (w *world) failOverToStandby() {
	if g := pick(w, w.guests, running, hasStandby, w.alone); g != nil {
		w.setStandby(g, automatic)
		w.failOverAfter(g, func() {})
	}
}

func (w *world) alone(g *guest) bool {
	host := w.hostOf(g)
	return !slices.ContainsFunc(w.guests, func(other *guest) bool { return other != g && w.hostOf(other) == host })
}

// failOverAfter has a guest with a current standby write, and cuts its host after an event.
func (w *world) failOverAfter(g *guest, event func()) {
	sent := maps.Clone(g.disks)
	w.writeTo(g, w.noise(mib/4))
	host := w.hostOf(g)
	instance := func() api.Instance { return get[api.Instance](g.region, "instances/"+g.vm().ID) }
	started := instance().StartedAt
	event()
	w.note("# %s in %s is cut, confirmed to be off, and returns after the failover", host.Name, g.region.name)
	host.Kill()
	eventually(func() { w.confirm(g.region, "node confirm-off %s --reason cut", host.Name) })
	eventually(func() {
		if status := g.standbyStatus(); status.From == host.Name {
			fail("a VM does not fail over to its standby", "%+v", status)
		}
	})
	boot(host)
	g.region.awaitNodes()
	eventually(func() {
		if i := instance(); i.State != api.InstanceRunning || i.Owner == host.Name {
			fail("a VM does not run after a failover", "%+v", i)
		}
	})
	if instance().StartedAt.Equal(started) {
		w.note("# vm %s has migrated before the cut, so it must have every write", g.name)
		return
	}
	eventually(func() { w.findDiverged(g) })
	diverged := w.backups[len(w.backups)-1]
	w.backups = w.backups[:len(w.backups)-1] // a later step may destroy its host
	for _, disk := range g.disks.names() {
		compare("a diverged backup has other bytes", "disk "+disk, w.restoreDisk(g.region, diverged.name, disk), g.disks[disk])
	}
	w.confirm(g.region, "backup delete %s", diverged.name)
	g.disks = sent
	g.forked = true
	g.generation = ""
}
