package diskrecord_test

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/agent/internal/poolrecord"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (w *world) recordFiles() map[string]string {
	files := map[string]string{}
	w.check(filepath.WalkDir(w.dir, func(path string, _ fs.DirEntry, err error) error {
		text, _ := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))
	return files
}

func TestFollowingAnEditWritesWhatACompleteSyncWould(t *testing.T) {
	t.Parallel()
	w := newWorld(t, fsm.VersionMax)
	synced, before := w.view(), w.recordFiles()
	vm := *w.vm("db")
	vm.CPUs = 2
	w.must(fsm.VMs.Put(&vm))
	if !w.Follow(synced, w.view()) {
		t.Fatal("an edit needs a complete sync")
	}
	followed := w.recordFiles()
	w.check(w.Sync(w.Context()))
	if maps.Equal(before, followed) || !maps.Equal(followed, w.recordFiles()) {
		t.Errorf("got %v, want %v", followed, w.recordFiles())
	}
	w.setDisks("root", "data")
	if w.Follow(synced, w.view()) {
		t.Error("a new disk needs no complete sync")
	}
}

func TestFollowingANewVMWritesWhatCompletePassesWould(t *testing.T) {
	t.Parallel()
	w := withNAS(t, fsm.VersionMax)
	follower := poolrecord.Follower{Keeper: &poolrecord.Keeper{Node: node{w}}, Pool: "nas"}
	w.check(follower.Follow(w.Context()))
	synced := w.view()
	follow := func(step string) {
		if !w.Follow(synced, w.view()) {
			t.Fatalf("%s needs a complete sync", step)
		}
		synced = w.view()
		w.check(follower.Follow(w.Context()))
		files, inPool := w.recordFiles(), maps.Clone(w.records)
		w.check(w.Sync(w.Context()))
		complete := poolrecord.Follower{Keeper: follower.Keeper, Pool: "nas"}
		w.check(complete.Follow(w.Context()))
		if !maps.Equal(files, w.recordFiles()) || !maps.EqualFunc(inPool, w.records, bytes.Equal) {
			t.Errorf("after %s, a complete pass changed the records", step)
		}
	}
	disks := []api.Disk{{Name: "root", SizeBytes: api.GiB, Pool: "nas"}, {Name: "data", SizeBytes: api.GiB, Pool: "nas"}}
	w.must(fsm.VMs.Put(&api.VM{Meta: owned("new"), CPUs: 1, MemoryBytes: api.GiB, Disks: disks}))
	follow("the creation")
	w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: w.vm("new").ID, Node: "node1", Epoch: 1}))
	follow("the placement")
	for _, name := range []string{"new-root", "new-data"} {
		ready := fsm.ReplicaReport{Kind: api.KindVolume, OfID: w.volume(name).ID, Node: "node1", Epoch: 1, State: api.ReplicaReady}
		w.do(fsm.ReportReplica.Entry(ready))
		follow("the report of " + name)
	}
	w.report("new", api.InstanceRunning)
	follow("the start")
	if len(w.records) != 3 {
		t.Errorf("the pool has %d records, want 3", len(w.records))
	}
}
