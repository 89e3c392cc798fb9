package lifecycle_test

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// hostOf is the guest's home, or else the host that looks after its first disk.
func (w *world) hostOf(g *guest) *harness.Node {
	if home := w.homeOf(g); home != nil {
		return home
	}
	return g.region.Node(g.region.replicaOf(g.vm().Disks[0].Volume).Node)
}

// homeOf is the host with the guest's local disks, or else the one that it is assigned to; nil: it is stopped, and has neither.
func (w *world) homeOf(g *guest) *harness.Node {
	for _, file := range w.locate(g) {
		if file.host != nil {
			return file.host
		}
	}
	id := g.vm().ID
	for _, i := range list[api.Instance](g.region, "instances") {
		if i.Name == id && i.Owner != "" {
			return g.region.Node(i.Owner)
		}
	}
	return nil
}

// disksIn lists the guest's disks in those pools.
func (w *world) disksIn(g *guest, pools ...string) []string {
	files := w.locate(g)
	return filter(g.disks.names(), func(disk string) bool { return slices.Contains(pools, files[disk].pool) })
}

func (w *world) hasSharedDisk(g *guest) bool { return len(w.disksIn(g, sharedPools...)) > 0 }

func (w *world) hasLocalDisk(g *guest) bool { return len(w.disksIn(g, "local", "fast")) > 0 }

// allLocal is the condition for a standby.
func (w *world) allLocal(g *guest) bool { return !w.hasSharedDisk(g) }

func movable(g *guest) bool { return len(g.region.hosts) > 1 }

// drain keeps a host empty while other things happen.
func (w *world) drain() {
	g := pick(w, w.guests, movable)
	if g == nil {
		return
	}
	host := w.hostOf(g)
	w.empty(g.region, host)
	w.write()
	w.backUp()
	if len(g.region.hosts) > 2 {
		w.promoteStandby()
	}
	w.run(g.region, "node undrain %s", host.Name)
}

// empty drains a host. No disk may stay on it, and no standby that the drain has not named.
func (w *world) empty(r *region, host *harness.Node) {
	for _, g := range w.guests {
		if w.hostOf(g) == host {
			w.prepareMigration(g)
		}
	}
	w.allowed(r, "node drain %s", host.Name)
	result := succeeded(w.try(r, "node drain %s", host.Name))
	for _, g := range w.guests {
		w.checkDisks(g)
		standby := g.region == r && hasStandby(g) && g.standbyStatus().Node == host.Name
		if w.homeOf(g) == host || standby && len(r.hosts) > 2 && !strings.Contains(result.Stdout+result.Stderr, g.name) {
			fail("a drain forgets data", "of vm %s: %v", g.name, result)
		}
	}
}

// reinstallHost drains and removes a host, wipes it, and lets it join again. Its stores are on disks that stay.
func (w *world) reinstallHost() {
	r := w.east
	host := pick(w, r.hosts)
	if len(r.hosts) == 1 || w.west != nil {
		return
	}
	w.empty(r, host)
	if !w.allowed(r, "node remove %s", host.Name) { // it has data that belongs to no VM
		w.run(r, "node undrain %s", host.Name)
		return
	}
	w.confirm(r, "node remove %s", host.Name)
	r.wipe(host)
	w.join(r, host)
}

func (w *world) updateHost() {
	r := pick(w, w.regions())
	line := "node update " + pick(w, r.hosts).Name + " --reboot never --unmovable shutdown"
	if w.allowed(r, "%s", line) {
		w.confirm(r, "%s", line)
	}
}

// holdsForeignStore reports whether another node's store is in a host's data directory. The leader chooses the path for recovery
// points, and these nodes share one file system. On real hosts, the loss of one would not destroy the store of another.
func (r *region) holdsForeignStore(host *harness.Node) bool {
	return slices.ContainsFunc(r.stores(), func(s storeRow) bool {
		return strings.HasPrefix(s.URL, host.DataDir()) && s.State.Node != host.Name
	})
}
