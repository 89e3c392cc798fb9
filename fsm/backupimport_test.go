package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// A cluster backup can hold the row of a copy that was completed a moment later.
func TestAScanCompletesTheRowOfAnUnfinishedCopy(t *testing.T) {
	t.Parallel()
	for _, state := range []string{api.TaskPending, api.TaskRunning, api.TaskCancelled} {
		c, work := withOpenStore(t, fsm.VersionStoreReports)
		work.Task = "second"
		c.do(fsm.AttachBackupStore.Entry(fsm.StoreAttach{Name: "second", Task: work.Task,
			Store:       &api.BackupStore{Meta: api.Meta{Name: "second"}, URL: "/b/second"},
			RecoveryKey: fsm.Sealed{Ciphertext: []byte("c"), DataKey: []byte("d"), KeyID: "k"}}))
		c.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: work.Task, Node: work.Node, Epoch: work.Epoch}))
		opened := work
		opened.Store = &fsm.StoreUpdate{StoreID: nodeID(10), Generation: 1, Epoch: 1}
		c.do(fsm.ReportBackupWork.Entry(opened))
		c.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "copy", Verb: api.TaskCopyBackup, Kind: api.KindBackup, Object: "default/found",
			Args: []byte(`{"store":"second"}`)}))
		switch state {
		case api.TaskRunning:
			c.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "copy", Node: work.Node, Epoch: work.Epoch}))
		case api.TaskCancelled:
			c.do(fsm.CancelTask.Entry(fsm.TaskName{Name: "copy"}))
		}
		work.Found = fsm.Backups.Get(c.f.Read(), "default/found")
		out := c.propose(fsm.ReportBackupWork.Entry(work))
		if got := fsm.Backups.Get(c.f.Read(), "default/found-second"); got.Good() == (state == api.TaskRunning) {
			t.Errorf("the task is %s, and the copy %s: %v", state, got.State, out.Err)
		}
	}
}
