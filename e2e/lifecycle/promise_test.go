package lifecycle_test

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

func (w *world) protectionOf(g *guest) api.VMBackupStatus {
	for _, s := range get[api.BackupStatus](g.region, "backup_status").VMs {
		if s.VM == g.name {
			return s
		}
	}
	return api.VMBackupStatus{}
}

// backedUp also counts a VM whose only risk is that one host has all its copies.
func backedUp(s api.VMBackupStatus) bool {
	return s.Protection == api.ProtectionOK || s.Protection == api.ProtectionAtRisk && strings.HasPrefix(s.Reason, "all copies are on node")
}

// checkProtected restores every disk of a guest that is called protected, once for each backup.
func (w *world) checkProtected(g *guest) {
	s := w.protectionOf(g)
	if !backedUp(s) {
		return
	}
	g.remember()
	for _, disk := range g.disks.names() {
		if w.restored[s.Newest+"/"+disk] {
			continue
		}
		w.restored[s.Newest+"/"+disk] = true
		got := w.restoreDisk(g.region, s.Newest, disk)
		if !slices.ContainsFunc(g.around(s.NewestAt), func(m moment) bool { return bytes.Equal(got, m.disks[disk]) }) {
			fail("a protected VM is restored with other bytes", "disk %s of vm %s, from backup %s", disk, g.name, s.Newest)
		}
	}
}

func (w *world) restoreDisk(r *region, backup, disk string) []byte {
	name := w.newName("proof")
	if result := w.try(r, "backup restore %s --disk %s --name %s", backup, disk, name); result.Status != 0 {
		fail("a protected VM cannot be restored", "%v", result)
	}
	data := r.readVolume(r.volumePath(r.replicaOf(name)))
	w.run(r, "volume delete %s --purge --yes", name)
	return data
}

// moment is the content of a guest at one time. A policy takes its backup between two of them.
type moment struct {
	at    time.Time
	disks disks
}

func (g *guest) remember() { g.rememberAfter(byFault) }

func (g *guest) rememberAfter(why cause) {
	g.history = append(g.history, moment{time.Now(), maps.Clone(g.disks)})
	for name, data := range g.disks {
		g.descentOf(name).follow(versionOf(data), why)
	}
}

// around returns the last moment before a past time, and the first one after it.
func (g *guest) around(t time.Time) []moment {
	after := slices.IndexFunc(g.history, func(m moment) bool { return m.at.After(t) })
	return g.history[max(0, after-1) : after+1]
}

// loseStore unmounts the policy's store, lets a task meet that, and mounts it again.
func (w *world) loseStore() {
	g := pick(w, w.guests, w.atHome)
	if g == nil {
		return
	}
	g.gold = true
	w.run(w.east, "vm label %s tier=gold", g.name)
	w.checkPolicy(g)
	name := w.newName("offsite")
	w.run(w.east, "backup create %s --store offsite --name %s", g.name, name)
	w.awaitProtection(g)

	w.note("# the store offsite is unmounted")
	check(os.Rename(w.path("offsite"), w.path("away")))
	check(os.Mkdir(w.path("offsite"), 0o700))
	if result := w.try(w.east, "backup verify %s", name); result.Status == 0 {
		fail("a command succeeds without its store", "%v", result)
	}
	if s := w.protectionOf(g); backedUp(s) {
		fail("a VM is protected without its store", "%+v", s)
	}
	w.note("# the store is back")
	check(os.Remove(w.path("offsite")))
	check(os.Rename(w.path("away"), w.path("offsite")))
	w.run(w.east, "backup-store check offsite")
	w.awaitProtection(g)
}

// awaitProtection waits until the policy's promises are kept.
func (w *world) awaitProtection(g *guest) {
	eventually(func() {
		for _, c := range get[api.Explanation](g.region, "why/vm/"+g.name).Conditions {
			if c.Labels["policy"] == "gold" && c.State != api.ConditionOK {
				fail("a VM with a new backup is not protected", "%+v", c)
			}
		}
	})
}

// checkInSync ends a scenario with a forced failover to the last point that was called in sync.
func (w *world) checkInSync() {
	if w.owner == nil {
		return
	}
	w.plans = ""
	w.points = w.points[len(w.points)-1:]
	w.forceFailover()
	w.check()
}
