package fsm_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

var (
	pauseWeb  = fsm.PauseInstance.Entry(fsm.VMPause{VM: "default/web"})
	resumeWeb = fsm.ResumeInstance.Entry(fsm.VMPause{VM: "default/web"})
)

// newPausable is newMoving at cluster version 2: web runs on node1, without a task.
func newPausable(t *testing.T) *moving {
	t.Helper()
	m := newMoving(t)
	m.do(fsm.FinishTask.Entry(fsm.TaskReport{Name: "t1", Node: "node1", Epoch: m.epochs["node1"], Attempt: 1, State: api.TaskCancelled}))
	for n, name := range []string{"node1", "node2", "node3"} {
		m.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(n + 1), PrevEpoch: m.epochs[name], Address: "127.0.0.1:7443",
			ClusterVersion: fsm.VersionMax}))
		m.epochs[name]++
	}
	m.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: 2}))
	return m
}

func TestAPauseAndAMigrationExcludeEachOther(t *testing.T) {
	t.Parallel()
	m := newPausable(t)
	migrate := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "t2", Verb: api.TaskMigrate, Kind: api.KindVM, Object: "default/web"})
	m.do(pauseWeb)
	refused(t, "a migration", m.propose(migrate), api.CodeConflict, "debvisor vm resume web")
	m.do(resumeWeb)
	m.do(migrate)
	refused(t, "a pause before the migration", m.propose(pauseWeb), api.CodeConflict, "task t2")
	m.do(fsm.DispatchTask.Entry(fsm.TaskDispatch{Name: "t2", Node: "node1", Epoch: m.epochs["node1"], Decision: &api.Decision{Node: "node2"}}))
	if err := m.begin(func(in *fsm.MigrationBegin) { in.Task = "t2" }); err != nil {
		t.Fatal(err)
	}
	refused(t, "a resume before the commit", m.propose(resumeWeb), api.CodeConflict, "is migrating to node2")
}

func TestAPauseEndsWithTheRunOfTheGuest(t *testing.T) {
	t.Parallel()
	report := func(m *moving, state string, started time.Time) {
		m.do(fsm.ReportInstance.Entry(fsm.InstanceReport{VM: m.id, Gen: m.row().Gen, Node: "node1", Epoch: m.epochs["node1"], State: state,
			StartedAt: started}))
	}
	for name, end := range map[string]func(*moving){
		"a crash":   func(m *moving) { report(m, api.InstanceFailed, time.Time{}) },
		"a restart": func(m *moving) { report(m, api.InstanceRunning, time.Unix(5, 0).UTC()) },
		"a resume":  func(m *moving) { m.do(resumeWeb); report(m, api.InstanceRunning, time.Time{}) },
		"a failover": func(m *moving) {
			m.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node1", Epoch: m.epochs["node1"]}))
		},
	} {
		m := newPausable(t)
		m.do(pauseWeb)
		report(m, api.InstanceRunning, time.Time{}) // from before the node saw the request
		if report(m, api.InstancePaused, time.Time{}); m.row().Pause == nil {
			t.Fatalf("the node's reports ended the pause: %+v", m.row())
		}
		if end(m); m.row().Pause != nil || m.row().Resuming {
			t.Errorf("after %s the row is %+v", name, m.row())
		}
	}
}
