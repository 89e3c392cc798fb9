package diskrecord_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// snapshotTask runs a task about a snapshot of the VM db.
func (w *world) snapshotTask(verb, name string, report func(fsm.SnapshotReport) fsm.Entry) {
	id := w.vm("db").ID
	if i := fsm.Instances.Get(w.view(), id); i.Owner == "" {
		w.do(fsm.AssignInstance.Entry(fsm.Assignment{VM: id, Gen: i.Gen, Node: "node1", Epoch: 1}))
	}
	task := fmt.Sprint("task-", len(w.log))
	w.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: task, Verb: verb, Kind: api.KindVM, Object: "default/db",
		Args: fmt.Appendf(nil, `{"name":%q}`, name)}))
	w.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: task, Node: "node1", Epoch: 1}))
	w.do(report(fsm.SnapshotReport{Snapshot: "default/db." + name, Task: task, Node: "node1", Epoch: 1,
		Gen: fsm.Instances.Get(w.view(), id).Gen}))
	w.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: task, Node: "node1", Epoch: 1, Attempt: 1, State: api.TaskDone}))
	w.work()
}

func (w *world) takeSnapshot(name string) {
	w.snapshotTask(api.TaskSnapshot, name, fsm.ReportSnapshot.Entry)
}

func (w *world) deleteSnapshot(name string) {
	w.snapshotTask(api.TaskSnapshotDelete, name, fsm.ForgetSnapshot.Entry)
}

// snapshots describes the snapshots, by ID.
func (w *world) snapshots() map[string]string {
	all := map[string]string{}
	for s := range fsm.Snapshots.All(w.view()) {
		all[s.ID] = fmt.Sprintln(s.Name, s.State, s.Parent, s.Current, s.TakenAt, s.Disks, s.Reason)
	}
	return all
}

func TestNewerSnapshotsReturn(t *testing.T) {
	t.Parallel()
	for how, version := range map[string]uint32{"restore": fsm.VersionMax, "recover": fsm.VersionMax, "restore of version 3": 3} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, version)
			w.takeSnapshot("old")
			backup := len(w.log) + 1 // the next one is being taken
			for _, name := range []string{"first", "deleted", "second"} {
				w.takeSnapshot(name)
			}
			w.deleteSnapshot("deleted")
			want := w.snapshots()
			w.rewind(backup, how == "recover")
			w.work()
			if version < fsm.VersionMax {
				w.activate()
				w.confirm()
			}
			if got := w.snapshots(); !maps.Equal(got, want) {
				t.Fatalf("got %v, want %v", got, want)
			}
			w.deleteSnapshot("second")
			if got := w.snapshots(); len(got) != len(want)-1 {
				t.Errorf("a deleted snapshot has returned again: %v", got)
			}
		})
	}
}

func TestSnapshotsReturnWithTheirAdoptedDisks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, fsm.VersionMax)
	backup := len(w.log)
	w.replaceRoot()
	w.takeSnapshot("new")
	want := w.snapshots()
	w.rewind(backup, false)
	w.work()
	w.do(w.adoption(w.vm("db").ID, api.AdoptDisksArgs{}))
	w.work()
	if got := w.snapshots(); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestASnapshotReturnsBesideItsNamesake(t *testing.T) {
	t.Parallel()
	w := newWorld(t, fsm.VersionMax)
	w.takeSnapshot("daily")
	backup := len(w.log)
	w.deleteSnapshot("daily")
	w.takeSnapshot("daily")
	id := fsm.Snapshots.Get(w.view(), "default/db.daily").ID
	w.rewind(backup, false)
	w.work()
	if s := fsm.Snapshots.Get(w.view(), "default/db.daily-"+id[:8]); s == nil || s.ID != id {
		t.Errorf("got %v", w.snapshots())
	}
}
