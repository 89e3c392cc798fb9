package lifecycle_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// loseDisk destroys one volume, or all volumes in its pool. The hosts stay up.
func (w *world) loseDisk() {
	g := pick(w, w.guests)
	w.spreadCopies(g)
	w.loseDiskOf(g)
}

func (w *world) loseDiskOf(g *guest) {
	file := w.locate(g)[pick(w, g.disks.names())]
	prefix := file.path
	if w.coin() {
		prefix = filepath.Dir(file.path) + "/"
	}
	w.markVictimsBelow(prefix)
	if w.coin() {
		w.loseStandbyVolumes(g)
	}
	w.note("# %s loses %s", g.region.name, strings.TrimPrefix(prefix, g.region.Dir+"/"))
	paths, err := filepath.Glob(prefix + "*")
	check(err)
	for _, path := range paths {
		check(os.RemoveAll(path))
	}
	w.recoverVictims(g.region)
	w.finishForcedFailover()
	w.giveUpVictims()
}

// loseStandbyVolumes leaves only the last round, in the store of the standby's node.
func (w *world) loseStandbyVolumes(g *guest) {
	for i, s := range g.victim.copies {
		if s.standby {
			w.note("# the standby of vm %s loses disk %s", g.name, s.disk)
			check(os.Remove(s.path))
			g.victim.copies[i].path = filepath.Dir(s.path)
		}
	}
}

func (w *world) markVictimsBelow(prefix string) {
	for _, g := range w.guests {
		files := w.locate(g)
		if lost := filter(g.disks.names(), func(name string) bool { return strings.HasPrefix(files[name].path, prefix) }); len(lost) > 0 {
			w.markVictim(g, lost)
		}
	}
}

// destroy burns hosts with their disks and stores. Shared pools, a share and the store that is spared survive.
func (w *world) destroy(r *region, hosts []*harness.Node, spared string) {
	for _, host := range hosts {
		w.markVictimsBelow(host.DataDir())
	}
	w.burn(r, hosts, spared)
}

// burn is destroy for hosts whose victims are marked.
func (w *world) burn(r *region, hosts []*harness.Node, spared string) {
	for _, store := range r.stores() {
		exposed := !w.storage.share && store.Name != spared && slices.Contains(stores, store.Name)
		if exposed && slices.Contains(hosts, r.Node(store.State.Node)) {
			w.note("# the store %s is destroyed", store.Name)
			check(os.Rename(store.URL, w.path(w.newName("ashes"))))
		}
	}
	for _, host := range hosts {
		w.note("# %s in %s is destroyed", host.Name, r.name)
	}
	r.wipe(hosts...)
}

func (w *world) loseHost() {
	g := pick(w, w.guests)
	r := g.region
	host := w.hostOf(g)
	if w.random.IntN(4) == 0 {
		r = pick(w, w.regions())
		host = pick(w, r.Nodes)
	}
	if len(r.Nodes) == 1 || r.holdsForeignStore(host) {
		return
	}
	w.spreadCopies(g)
	w.destroy(r, []*harness.Node{host}, "")
	w.recoverVictims(r)
	if w.owner != r && w.formerOwner == nil && w.coin() {
		w.confirmOff(r, host)
		w.failOver() // to a region that still counts the dead host
	}
	w.replaceHosts(r, host)
}

// loseMajority leaves one host. Without a leader, the first step comes from the runbook.
func (w *world) loseMajority() {
	r := w.east
	if len(r.Nodes) == 1 || w.west != nil {
		return
	}
	w.spreadCopies(pick(w, w.guests))
	last := pick(w, r.hosts)
	r.awaitReplica(last)
	w.destroy(r, r.others(last), "")
	last.Kill()
	w.run(r, "recover --config %s --reason fire --yes", last.ConfigFile())
	boot(last)
	w.recoverVictims(r)
	w.replaceHosts(r, r.others(last)...)
	w.settleStandbys()
}

// awaitReplica lets a node apply every change so far, through a linearizable read.
func (r *region) awaitReplica(n *harness.Node) { succeeded(r.Run("vm", "list", "--addr", n.Address)) }

// loseCluster leaves only the shared storage and one store. The steps until there is a cluster again come from the runbook.
func (w *world) loseCluster() {
	r := w.east
	if w.west != nil {
		return
	}
	g := pick(w, w.guests)
	w.spreadCopies(g)
	spared := pick(w, stores)
	w.run(r, "backup-store backup-cluster %s", spared)
	if g.running {
		w.writeTo(g, w.noise(4096))
	}
	w.run(r, "backup create %s --store %s", g.name, spared) // the cluster backup does not know this one
	w.rebuildCluster(spared)
	w.finishRebuild()
}

func (w *world) rebuildCluster(spared string) {
	w.destroy(w.east, w.east.Nodes, spared)
	w.restoreStateFrom(spared)
}

func (w *world) restoreStateFrom(store string) { w.restoreState(w.extractState(store)) }

// extractState returns the files of the newest cluster backup in a store.
func (w *world) extractState(store string) (file, passphrase string) {
	work := w.path(w.newName("rescue"))
	w.run(w.east, "backup extract cluster --url %s --recovery-key %s --out %s", w.path(store), w.keyOf(store), work)
	return work + "/cluster.backup", work + "/cluster.passphrase"
}

func (w *world) finishRebuild() {
	w.recoverVictims(w.east)
	w.giveUpVictims()
	w.repairStores()
	w.settleStandbys()
}

func (w *world) restoreState(file, passphrase string) {
	r := w.east
	w.run(r, "cluster restore %s --passphrase-file %s %s", file, passphrase, r.flags[r.Nodes[0]])
	boot(r.Nodes[0])
	w.join(r, r.Nodes[1:]...)
}

// restoreCluster goes back to a state from before a guest changed its disks. All disks survive, so nothing may be lost.
func (w *world) restoreCluster() {
	r := w.east
	g := pick(w, w.guests, running)
	if w.west != nil || g == nil {
		return
	}
	change := w.prepareChange(g)
	file := w.path(w.newName("state"))
	passphrase := w.save("passphrase", "a sufficiently long phrase")
	w.run(r, "cluster backup --out %s --passphrase-file %s", file, passphrase)
	change()
	eventually(w.checkIdle)
	w.snapshot()
	kept := list[api.Snapshot](r, "snapshots")
	for _, writer := range filter(w.guests, running) {
		w.checkDisks(writer)
		w.writeTo(writer, w.noise(4096))
	}
	r.cutPower(r.Nodes...)
	for _, n := range r.Nodes {
		w.run(r, "reset --config %s --yes", n.ConfigFile())
	}
	w.restoreState(file, passphrase)
	w.followAdvice(r, func() {
		for _, g := range w.guests {
			vm := g.vm()
			g.running = vm.On() // a VM that the state did not have may return stopped
			w.locateNow(g)
		}
		r.checkSnapshotsListed(kept)
	})
	w.repairStores()
	w.settleStandbys()
}

// loseSystemDisks restores the cluster from before a guest changed its disks. One host or all have lost their system disks, with their
// records, but the pools are on data disks. The guest has a backup of its new disks, so nothing may be lost.
// The steps until the stores are attached come from the runbook.
func (w *world) loseSystemDisks() {
	if g := pick(w, w.guests, running); w.west == nil && g != nil {
		w.loseSystemDisksAfter(g, w.prepareChange(g), func() []*harness.Node {
			return pick(w, [][]*harness.Node{w.east.Nodes, {w.hostOf(g)}})
		})
	}
}

func (w *world) loseSystemDisksAfter(g *guest, change func(), hosts func() []*harness.Node) {
	r := w.east
	earlier := slices.Clone(w.guests)
	w.run(r, "backup-store backup-cluster vault")
	change()
	eventually(w.checkIdle)
	for _, changed := range filter(w.guests, func(other *guest) bool { return other == g || !slices.Contains(earlier, other) }) {
		w.checkDisks(changed)
		w.writeEverywhere(changed)
		w.backUpGuest(changed)
		w.writeEverywhere(changed)
	}
	reinstalled := hosts()
	r.cutPower(r.Nodes...)
	for _, n := range r.others(reinstalled...) {
		w.run(r, "reset --config %s --yes", n.ConfigFile())
	}
	for _, n := range reinstalled {
		w.note("# %s loses its system disk, and keeps its pools", n.Name)
		r.wipeSystemDisk(n)
	}
	w.restoreStateFrom("vault")
	w.attachStores()
	w.followAdvice(r, func() {
		for _, g := range w.guests {
			vm := g.vm()
			g.running = vm.On() // a VM that the state did not have may return stopped
			g.compareFiles(w.locateNow(g))
		}
	})
	w.repairStores()
	w.settleStandbys()
}

// checkSnapshotsListed ignores the snapshots that could not be rolled back to.
func (r *region) checkSnapshotsListed(want []api.Snapshot) {
	listed := list[api.Snapshot](r, "snapshots")
	for _, s := range want {
		usable := s.State == api.SnapshotReady && s.Reason == ""
		if usable && !slices.ContainsFunc(listed, func(other api.Snapshot) bool { return other.ID == s.ID }) {
			fail("a snapshot does not return", "%s", s.Name)
		}
	}
}

// prepareChange returns something that gives a guest other volumes.
func (w *world) prepareChange(g *guest) func() {
	switch choice := w.random.IntN(7); {
	case choice == 0:
		return func() { w.addDiskTo(g) }
	case choice == 1:
		return func() { w.moveVolumeOf(g) }
	case choice == 2:
		return w.createGuest
	case choice == 3:
		w.confirm(w.east, "vm delete %s", g.name)
		return func() { w.run(w.east, "trash restore vm/%s", g.name) }
	case choice == 4 && hasStandby(g):
		return func() { w.confirm(w.east, "standby promote %s", g.name) }
	case choice == 5 && movable(g):
		w.prepareMigration(g)
		return func() { w.run(w.east, "vm migrate %s --copy-storage", g.name) }
	}
	b := w.backUpGuest(g)
	return func() {
		w.setPower(g, false)
		w.replace(b)
	}
}

// settleStandbys follows the advice about standbys that a restored cluster does not trust.
func (w *world) settleStandbys() {
	w.followAdvice(w.east, func() {
		for _, g := range filter(w.guests, hasStandby) {
			if status := g.standbyStatus(); status.State == api.StandbyBlocked {
				fail("a standby stays blocked", "%+v", status)
			}
		}
	})
}

func (w *world) confirmOff(r *region, host *harness.Node) {
	eventually(func() { succeeded(r.Run("node", "confirm-off", host.Name, "--reason", "destroyed", "--yes")) })
}

// replaceHosts brings new hardware, once the VMs are recovered.
func (w *world) replaceHosts(r *region, hosts ...*harness.Node) {
	for _, host := range hosts {
		w.confirmOff(r, host)
		eventually(func() { w.confirm(r, "node remove %s --force", host.Name) })
	}
	w.join(r, hosts...)
	w.finishForcedFailover()
	w.giveUpVictims()
	w.repairStores()
}

type storeRow struct {
	Name, URL string
	State     api.BackupStoreState
}

func (r *region) stores() []storeRow {
	rows := list[storeRow](r, "backup_stores")
	for i, row := range rows {
		rows[i].State = get[api.BackupStoreState](r, "backup_store_states/"+row.Name)
	}
	return rows
}

// repairStores takes over the stores that have survived, and replaces the others.
func (w *world) repairStores() {
	w.uploadMissingImages()
	for _, name := range stores {
		if _, err := os.Stat(w.path(name)); err != nil {
			w.replaceStore(name)
		} else if store := get[api.BackupStoreState](w.east, "backup_store_states/"+name); !store.Writable() {
			w.run(w.east, "backup-store attach %s --recovery-key %s --take-over", name, w.keyOf(name))
		}
	}
	w.backups = filter(w.backups, func(b *backup) bool { return !b.diverged }) // their stores are in the data directories of hosts
}

// attachStores is the runbooks' step for the stores that have survived a cluster restore.
func (w *world) attachStores() {
	for _, name := range stores {
		if _, err := os.Stat(w.path(name)); err == nil {
			w.run(w.east, "backup-store attach %s --url %s --recovery-key %s --take-over", name, w.path(name), w.keyOf(name))
			w.run(w.east, "backup-store assign %s --all --yes", name)
		}
	}
}

// uploadMissingImages follows the advice about images. These are so new that health calls their state unknown.
func (w *world) uploadMissingImages() {
	for _, r := range w.regions() {
		for _, c := range get[[]api.Condition](r, "conditions?all=true") {
			if c.Code == api.EventImageMissing {
				line := strings.Replace(strings.TrimPrefix(c.Next, "debvisor "), "FILE", w.path(c.Name+".raw"), 1)
				eventually(func() { w.run(r, "%s", line) })
			}
		}
	}
}

func (w *world) replaceStore(name string) {
	for _, b := range list[api.Backup](w.east, "backups") {
		if b.Store != name {
			continue
		}
		delete(w.inventory, item{w.east.name, "backup", b.Name})
		w.backups = filter(w.backups, func(known *backup) bool { return known.name != b.Name })
		if b.Kept {
			w.run(w.east, "backup release %s", b.Name)
		}
	}
	if name == "offsite" {
		w.confirm(w.east, "backup-policy delete gold")
	}
	eventually(func() { w.confirm(w.east, "backup-store delete %s", name) })
	check(os.Remove(w.path(name + ".key")))
	w.createStore(name)
}

// followForcedFailover updates the model after the advice to use the other region's newest point.
func (w *world) followForcedFailover() {
	w.formerOwner = w.owner
	for _, g := range filter(w.guests, replicated) {
		sent := w.points[len(w.points)-1].guests[g]
		unsent := maps.Clone(g.disks)
		g.disks = maps.Clone(sent.disks)
		g.moveTo(w.other(w.owner))
		g.running = sent.running
		g.gold = sent.gold
		w.rewind(g, sent.disks)
		maps.DeleteFunc(unsent, func(name string, _ []byte) bool {
			return g.disks[name] != nil || struck(g) && slices.Contains(g.victim.lost, name)
		})
		g.stranded = unsent
		g.victim = nil // the administrator has chosen this point for the whole plan
	}
}

func (w *world) finishForcedFailover() {
	if w.formerOwner != nil {
		w.formerOwner = nil
		w.changeOwner()
	}
}
