//go:build e2e

package agent_test

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// thinTasks are multi-step tasks of a VM whose disks lie in thin volumes of LVM,
// one of them or all, or go there: with one pool in another store, each task
// has another way.
func thinTasks() []crashed {
	guest := func(pools ...string) func(h *host) {
		return func(h *host) {
			put(h, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "thin"}, Driver: api.PoolLVMThin, LVM: &api.LVMPool{VolumeGroup: "vg0", ThinPool: "thin"}})
			v := twoDisks("web")
			for i := range v.Disks {
				v.Disks[i].Pool = pools[i]
			}
			h.run(v)
			h.write("web-root", "first")
			h.write("web-data", "first")
		}
	}
	off := func(prepare func(*host)) func(*host) {
		return func(h *host) {
			prepare(h)
			h.power("web", api.PowerOff)
			h.untilState(h.vm("web").ID, api.InstanceStopped)
		}
	}
	tree := func(prepare func(*host)) func(*host) {
		return func(h *host) {
			prepare(h)
			for i, own := range []string{"a", "b", "c"} {
				h.task(fmt.Sprint("before", i), api.TaskSnapshot, "web", fmt.Sprintf(`{"name":%q}`, own))
				h.untilTask(fmt.Sprint("before", i), api.TaskDone)
				h.write("web-root", "after "+own)
			}
		}
	}
	thin, mixed, files := guest("thin", "thin"), guest("thin", fsm.DefaultPool), guest(fsm.DefaultPool, fsm.DefaultPool)
	return []crashed{
		{name: "ThinSnapshotOfARunningGuest", prepare: thin, verb: api.TaskSnapshot, args: `{"name":"one"}`, state: api.TaskDone,
			wants: []string{"snapshot one of web is ready", "web-root holds \"first\" and snapshots [one]", "web-data holds \"first\" and snapshots [one]"}},
		{name: "SnapshotOfDisksInTwoStores", prepare: mixed, verb: api.TaskSnapshot, args: `{"name":"one"}`, state: api.TaskDone,
			wants: []string{"snapshot one of web is ready", "web-root holds \"first\" and snapshots [one]", "web-data holds \"first\" and snapshots [one]"}},
		{name: "ThinSnapshotIsDeleted", prepare: tree(thin), verb: api.TaskSnapshotDelete, args: `{"name":"b"}`, state: api.TaskDone,
			wants: []string{"snapshot c of web is ready, memory false, quiesced false, after \"a\", current true", "web-root holds \"after c\" and snapshots [a c]"}},
		{name: "RevertOfDisksInTwoStores", prepare: tree(mixed), verb: api.TaskSnapshotRevert, args: `{"name":"b"}`, state: api.TaskDone, runs: true,
			wants: []string{"web-root holds \"after a\" and snapshots [a b c]", "web is running"}},
		clonedInto("FullCloneOfAThinVolume", off(thin), "thin", api.CloneFull), clonedInto("LinkedCloneOfAThinVolume", off(thin), "thin", api.CloneLinked),
		clonedInto("CloneOutOfAThinPool", off(thin), fsm.DefaultPool, api.CloneFull), clonedInto("CloneIntoAThinPool", off(files), "thin", api.CloneFull),
		movedTo("MoveIntoAThinPool", files, "thin"), movedTo("MoveOutOfAThinPool", thin, fsm.DefaultPool), movedTo("MoveIntoAThinPoolWhileOff", off(files), "thin"),
		grown("GrowthOfAThinVolumeUnderItsGuest", thin),
		{name: "TemplateOfAThinVolume", prepare: off(thin), verb: api.TaskTemplate, args: `{"image":"golden"}`, state: api.TaskDone,
			wants: []string{"image golden"}},
	}
}

func clonedInto(name string, prepare func(*host), pool, how string) crashed {
	c := cloned(name, prepare, how)
	c.act = func(h *host) string {
		put(h, fsm.Volumes.Put, api.Volume{Meta: api.Meta{Name: "copy", Tenant: api.DefaultTenant}, Pool: pool, Source: "web-root", Clone: how})
		return ""
	}
	c.wants = append(c.wants, "volume copy in "+pool+" of", "copy holds \"first\"")
	return c
}

func movedTo(name string, prepare func(*host), pool string) crashed {
	return crashed{name: name, prepare: prepare, state: api.TaskDone,
		act: func(h *host) string {
			h.move("t1", "web-root", pool)
			return "t1"
		},
		wants: []string{"volume web-root in " + pool + " of", "web-root holds \"first\""}}
}
