package lifecycle_test

import (
	"maps"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

func (r *region) replication() api.Replication {
	return get[api.Replication](r, "replications/shop")
}

// replicate adds a VM to the recovery plan.
func (w *world) replicate() {
	g := pick(w, w.guests, w.atHome, unreplicated)
	if g == nil || w.west == nil || w.owner == w.west {
		return
	}
	g.replicated = true
	w.owner = w.east
	var names []string
	for _, member := range filter(w.guests, replicated) {
		names = append(names, member.name)
	}
	w.run(w.east, "replication setup shop --to west --rpo 24h --vms %s", strings.Join(names, ","))
	w.sync()
}

func (w *world) sync() {
	if w.owner == nil {
		return
	}
	w.run(w.owner, "replication sync shop")
	p := point{number: w.other(w.owner).replication().Points[0].Number, taken: time.Now(), guests: map[*guest]guest{}}
	for _, g := range filter(w.guests, replicated) {
		g.forked = false
		p.guests[g] = guest{disks: maps.Clone(g.disks), running: g.running, gold: g.gold}
	}
	w.points = append(w.points, p)
}

func (w *world) failOver() {
	if w.owner == nil {
		return
	}
	target := w.other(w.owner)
	w.confirm(pick(w, w.regions()), "failover execute shop --to %s", target.name)
	for _, g := range filter(w.guests, replicated) {
		g.moveTo(target)
	}
	w.changeOwner()
}

// failOverSome starts only one VM at the target. The others follow with a retry, or resume at home with the failback.
func (w *world) failOverSome() {
	members := filter(w.guests, replicated)
	if len(members) < 2 {
		return
	}
	home := w.owner
	target := w.other(home)
	chosen := pick(w, members)
	w.confirm(pick(w, w.regions()), "failover execute shop --to %s --vms %s", target.name, chosen.name)
	chosen.moveTo(target)
	w.checkDisks(chosen)
	if chosen.running {
		w.writeTo(chosen, w.noise(mib/4))
	}
	w.changeOwner()
	if w.coin() {
		w.failOver()
		return
	}
	w.confirm(target, "failover retry shop")
	for _, g := range members {
		g.moveTo(target)
	}
	w.points = nil
	w.sync()
}

// changeOwner waits until the former owner is a standby. Its volumes then follow the new owner's, so they leave the inventory.
func (w *world) changeOwner() {
	former := w.owner
	w.owner = w.other(former)
	w.points = nil
	maps.DeleteFunc(w.inventory, func(i item, _ string) bool { return i.region == former.name && i.kind != "backup" })
	eventually(func() {
		if status := former.replication(); status.Role != api.RoleStandby || len(status.VMs) > 0 {
			fail("the former owner does not become a standby", "%+v", status)
		}
	})
	w.sync()
}

// forceFailover goes back to a recovery point. Newer writes must survive in diverged backups. Newer VMs wait for a retry,
// and then have the data of the newest point.
func (w *world) forceFailover() {
	if w.owner == nil {
		return
	}
	former := w.owner
	target := w.other(former)
	stored := target.replication()
	p := pick(w, w.points, func(p point) bool { return stored.Point(p.number) != nil })
	if p.guests == nil {
		return
	}
	w.confirm(target, "failover execute shop --force --point %d", p.number)
	for _, g := range filter(w.guests, replicated) {
		earlier, included := p.guests[g]
		if !included {
			w.confirm(target, "failover retry shop --vms %s", g.name)
			earlier = w.points[len(w.points)-1].guests[g]
		}
		eventually(func() { w.findDiverged(g) })
		unsent := maps.Clone(g.disks)
		g.disks = w.points[len(w.points)-1].guests[g].disks // for disks that are newer than the chosen point
		g.moveTo(target)
		g.running = earlier.running
		g.gold = earlier.gold
		w.rewind(g, earlier.disks)
		maps.DeleteFunc(unsent, func(name string, _ []byte) bool { return g.disks[name] != nil })
		g.stranded = unsent
	}
	w.changeOwner()
}

func (w *world) findDiverged(g *guest) {
	for _, b := range list[api.Backup](g.region, "backups") {
		if b.Diverged && b.VM == g.name && w.inventory[item{g.region.name, "backup", b.Name}] == "" {
			found := &backup{name: b.Name, region: g.region, of: g, machine: g.machine, disks: maps.Clone(g.disks), diverged: true}
			found.taken = b.Time
			w.backups = append(w.backups, found)
			return
		}
	}
	fail("a forced failover loses the newer writes", "vm %s has no diverged backup", g.name)
}

// testFailover may keep the clones running while production writes and replicates.
func (w *world) testFailover() {
	if w.owner == nil {
		return
	}
	keep := w.coin()
	w.run(w.other(w.owner), "failover test shop --keep=%t --yes", keep)
	if keep {
		w.write()
		w.sync()
		w.run(pick(w, w.regions()), "failover end-test shop --yes")
	}
}

// deletePlan ends the replication, and may undo that.
func (w *world) deletePlan() {
	if w.owner != w.east {
		return
	}
	revision := get[api.Meta](w.east, "recovery_plans/shop").Modified
	w.confirm(w.east, "replication delete shop")
	for _, g := range w.guests {
		g.stranded = nil // they go with the standbys
	}
	w.points = nil
	if w.coin() {
		w.run(w.east, "revert recovery_plan/shop --to %d", revision)
		w.sync()
		return
	}
	w.owner = nil
	for _, g := range w.guests {
		g.replicated = false
	}
}
