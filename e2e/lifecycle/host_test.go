package lifecycle_test

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func (w *world) hostOf(g *guest) *harness.Node { return w.locate(g)[g.disks.names()[0]].host }

func (w *world) drain() {
	g := pick(w, w.guests)
	host := w.hostOf(g)
	w.run(g.region, "node drain %s", host.Name)
	w.run(g.region, "node undrain %s", host.Name)
}

func (w *world) crashAgent() {
	r := pick(w, w.regions())
	host := pick(w, r.hosts)
	w.note("# the agent of %s in %s crashes and restarts", host.Name, r.name)
	host.Kill()
	host.Start()
	host.Ready(time.Minute)
	eventually(func() { succeeded(r.Run("cluster", "status")) })
}

// loseHost destroys a host with its disks, and restores its VMs. The first node stays, because it has the stores.
func (w *world) loseHost() {
	r := pick(w, w.regions(), func(r *region) bool { return len(r.hosts) == 3 })
	if r == nil {
		return
	}
	host := pick(w, r.hosts[1:])
	if r.holdsForeignStore(host) {
		return
	}
	victims := filter(w.guests, func(g *guest) bool { return w.hostOf(g) == host })
	if r == w.west && len(victims) > 0 {
		return // they have no backups
	}
	for _, g := range victims {
		if hasStandby(g) { // it would fail over instead
			g.standby = false
			w.run(r, "vm set %s --no-standby", g.name)
		}
		w.backUpGuest(g)
	}
	w.note("# %s in %s is destroyed, and confirmed to be off", host.Name, r.name)
	host.Kill()
	check(os.RemoveAll(host.DataDir()))
	r.hosts = filter(r.hosts, func(n *harness.Node) bool { return n != host })
	eventually(func() { succeeded(r.Run("node", "confirm-off", host.Name, "--reason", "destroyed", "--yes")) })
	if len(victims) > 0 {
		w.confirm(r, "backup restore --lost --replace")
	}
	if w.owner != r && w.coin() {
		w.failOver() // to a region that still counts the dead host
	}
	w.confirm(r, "node remove %s --force", host.Name)
}

// holdsForeignStore reports whether another node's store is in a host's data directory. The leader chooses the path for recovery
// points, and these nodes share one file system. On real hosts, the loss of one would not destroy the store of another.
func (r *region) holdsForeignStore(host *harness.Node) bool {
	type store struct {
		URL   string
		State api.BackupStoreState
	}
	return slices.ContainsFunc(list[store](r, "backup_stores"), func(s store) bool {
		return strings.HasPrefix(s.URL, host.DataDir()) && s.State.Node != host.Name
	})
}
