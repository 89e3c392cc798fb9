package lifecycle_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// sharedWork is a command that writes to a shared pool.
type sharedWork struct {
	line   string
	object string      // name of its VM or volume
	early  bool        // the host must die before it begins, or it might finish, and take new local disks with it
	done   func() bool // whether the command has had its effect; it may fail like a check while the disks are not ready
	follow func()      // updates the model; it may be nil
	added  *guest      // that the command creates; nil: none
}

// sharedWorks prepare work for the host of a guest that has a disk in that pool.
var sharedWorks = map[string]func(w *world, g *guest, pool string) sharedWork{
	"restore": (*world).prepareRestore,
	"move":    (*world).prepareMove,
	"clone": func(w *world, g *guest, _ string) sharedWork {
		w.setPower(g, w.coin())
		clone := &guest{name: w.newName("clone"), region: g.region, machine: g.machine, disks: maps.Clone(g.disks)}
		work := w.creation(clone, "vm clone %s %s --no-wait", g.name, clone.name)
		work.early = w.hasLocalDisk(g)
		return work
	},
	"restore-copy": func(w *world, g *guest, pool string) sharedWork {
		copied := &guest{name: w.newName("copy"), region: g.region, machine: g.machine, disks: maps.Clone(g.disks)}
		return w.creation(copied, "backup restore %s --name %s --pool %s --no-wait", w.backUpGuest(g).name, copied.name, pool)
	},
	"create": func(w *world, g *guest, pool string) sharedWork {
		blank := &guest{name: w.newName("new"), region: g.region, running: true, disks: disks{"root": make([]byte, mib)}}
		return w.creation(blank, "vm create %s --memory 256MiB --disk 1MiB --network none --pool %s --no-wait", blank.name, pool)
	},
	"import": func(w *world, g *guest, pool string) sharedWork {
		imported := &guest{name: w.newName("imported"), region: g.region, machine: g.machine, disks: maps.Clone(g.disks)}
		w.run(g.region, "vm export %s --out %s", g.name, w.path(imported.name))
		return w.creation(imported, "vm import %s --name %s --new-macs --pool %s", w.path(imported.name), imported.name, pool)
	},
}

func (w *world) creation(g *guest, format string, args ...any) sharedWork {
	done := func() bool {
		if !g.exists() {
			return false
		}
		w.locateNow(g)
		return true
	}
	return sharedWork{line: fmt.Sprintf(format, args...), object: g.name, done: done, added: g}
}

func (g *guest) exists() bool {
	return slices.ContainsFunc(list[api.Meta](g.region, "vms"), func(vm api.Meta) bool { return vm.Name == g.name })
}

func (w *world) prepareRestore(g *guest, pool string) sharedWork {
	b := w.backUpGuest(g)
	if g.running && !w.hasLocalDisk(g) { // the recovery of a local disk is judged against the newest bytes
		w.writeEverywhere(g)
	}
	w.setPower(g, false)
	disk := w.disksIn(g, pool)[0]
	former := w.locate(g)[disk].id
	return sharedWork{
		line:   "backup restore " + b.name + " --replace --no-safety-backup --yes --no-wait",
		object: g.name,
		early:  w.hasLocalDisk(g),
		done:   func() bool { return w.locateNow(g)[disk].id != former },
		follow: func() {
			w.rewind(g, b.disks)
			g.tpm = b.tpm
			g.choseCopy(b.taken)
		},
	}
}

// prepareMove moves a disk into the pool, or else out of it.
func (w *world) prepareMove(g *guest, pool string) sharedWork {
	disk := pick(w, w.disksIn(g, "local", "fast"))
	if disk == "" {
		disk = pick(w, w.disksIn(g, pool))
		pool = "local"
	}
	return sharedWork{
		line:   fmt.Sprintf("volume move %s --pool %s --no-wait", g.volumeOf(disk), pool),
		object: g.volumeOf(disk),
		early:  true,
		done:   func() bool { return g.disks[disk] != nil && w.locateNow(g)[disk].pool == pool },
		follow: func() {
			if disk == "data" {
				g.declarePool(disk, pool)
			}
		},
	}
}

func (w *world) loseHostDuringWork() {
	w.loseHostDuring(pick(w, slices.Sorted(maps.Keys(sharedWorks))))
}

// loseHostDuring destroys a host that has work in a shared pool. By the advice alone, that work must be finished or fail visibly.
func (w *world) loseHostDuring(kind string) {
	r := w.east
	g := pick(w, w.guests, w.atHome, movable, w.hasSharedDisk)
	if g == nil || r.holdsForeignStore(w.hostOf(g)) {
		return
	}
	host := w.hostOf(g)
	w.spreadCopies(g)
	work := sharedWorks[kind](w, g, w.locate(g)[pick(w, w.disksIn(g, sharedPools...))].pool)
	if !w.allowed(r, "%s", work.line) {
		return
	}
	eventually(w.checkIdle)
	w.markVictimsBelow(host.DataDir())
	loseSource := func() {}
	if kind == "restore" && w.diesWith(host, "vault") {
		loseSource = w.prepareLostSource(g, &work)
	}
	tasks := list[api.Task](r, "tasks")
	refused := w.interruptWork(host, work)
	loseSource()
	w.burn(r, []*harness.Node{host}, "")

	done := false
	w.followAdvice(r, func() {
		w.checkRecovered()
		if hopeless(g) && work.added == nil {
			return
		}
		done = false
		unfinished := catch(func() { done = work.done() })
		if !done && !refused && !r.showsFailure(tasks, work.object) {
			fail("the work of a dead node neither ends nor fails", "%s: %v", work.line, unfinished)
		}
		w.checkIdle()
	})
	w.recoverVictims(r)
	if done && work.follow != nil {
		work.follow()
	}
	added := work.added
	if added != nil && !done && added.exists() { // it may wait for a store that is lost, and then keeps that from being replaced
		w.confirm(r, "vm delete %s --purge", added.name)
	}
	w.replaceHosts(r, host)
	if added != nil && done {
		w.addGuest(added)
		w.keepIfRoom(added)
	}
}

// diesWith reports whether a store is lost with a host.
func (w *world) diesWith(host *harness.Node, store string) bool {
	return !w.storage.share && get[api.BackupStoreState](w.east, "backup_store_states/"+store).Node == host.Name
}

// prepareLostSource handles a restore whose backup is destroyed before it is read. If the cluster has accepted the restore, the
// guest has given up all of its disks, and each needs the newest older copy. The result is called after the command.
func (w *world) prepareLostSource(g *guest, work *sharedWork) func() {
	work.early = true
	work.follow = nil
	ifRefused := g.victim
	w.markVictim(g, g.disks.names())
	return func() {
		eventually(func() {
			root := get[api.Volume](g.region, "volumes/"+g.vm().Disks[0].Volume)
			if slices.Contains(g.victim.volumes, root.ID) {
				g.victim = ifRefused
			}
		})
	}
}

// interruptWork kills a host just before or after work has begun, and reports whether the command has failed.
func (w *world) interruptWork(host *harness.Node, work sharedWork) bool {
	r := w.east
	others := filter(r.hosts, func(n *harness.Node) bool { return n != host })
	for _, n := range others {
		w.run(r, "node cordon %s", n.Name) // so that new VMs go to the host
	}
	delay := time.Duration(w.random.IntN(60)) * time.Millisecond
	if work.early || w.coin() {
		w.note("# %s dies, which the cluster has yet to notice", host.Name)
		host.Kill()
	}
	ended := make(chan struct{})
	if strings.HasPrefix(work.line, "vm import") { // it waits for its upload
		time.AfterFunc(4*delay, func() {
			host.Process().Kill()
			close(ended)
		})
	} else {
		close(ended)
	}
	result := w.try(r, "%s", work.line)
	<-ended
	harness.Pause(delay)
	host.Process().Kill()
	for _, n := range others {
		eventually(func() { succeeded(r.Run("node", "uncordon", n.Name)) })
	}
	return result.Status != 0
}

// showsFailure reports whether a new task on an object has ended without success, or one of its volumes has failed or is lost.
func (r *region) showsFailure(earlier []api.Task, object string) bool {
	lost := func(c api.Condition) bool { // e.g. a clone's local disk, which no other node can fill
		return c.Code == api.EventVolumeLost && c.State == api.ConditionFailing && strings.HasPrefix(c.Name, object+"-")
	}
	if slices.ContainsFunc(r.conditions(), lost) {
		return true
	}
	for _, task := range list[api.Task](r, "tasks") {
		known := slices.ContainsFunc(earlier, func(t api.Task) bool { return t.ID == task.ID })
		if !known && task.Ended() && task.State != api.TaskDone && strings.Contains(task.Object, object) {
			return true
		}
	}
	return slices.ContainsFunc(list[api.Replica](r, "replicas"), func(stored api.Replica) bool {
		return strings.Contains(stored.Of, object) && stored.State == api.ReplicaFailed
	})
}
