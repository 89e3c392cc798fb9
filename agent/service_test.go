package agent_test

import (
	"context"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAServiceRunsItsLoopAndReportsAResult(t *testing.T) {
	t.Parallel()
	l, hosts := newLog(t, "node1", "node2")
	h, looping := hosts["node1"], make(chan string, 1)
	loop := func(ctx context.Context, n agent.Node) error {
		looping <- n.Name()
		<-ctx.Done()
		return nil
	}
	echo := func(_ context.Context, task agent.Task) error {
		var args api.BoardArgs
		if err := task.Args(&args); err != nil {
			return err
		}
		return task.SetResult(args.Action)
	}
	h.change = func(c *agent.Config) {
		c.Services = []agent.Service{{Run: loop, Tasks: map[string]agent.Handler{api.TaskPower: echo}}}
	}
	h.start()
	l.must(t, fsm.RegisterNode.Entry(fsm.NodeRegister{ID: hosts["node2"].id, Address: "127.0.0.1:1", ClusterVersion: fsm.VersionMax}))
	l.must(t, fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionMax}))
	l.must(t, fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: "board", SizeBytes: 1,
		Ciphertext: []byte("c"), DataKey: []byte("d"), KeyID: "k"}))
	put(h, fsm.Boards.Put, api.Board{Meta: api.Meta{Name: "node2"}, Driver: api.BoardIPMI, Address: "10.9.0.2", User: "ops", Secret: "board"})
	l.power(t, "power", "node1", api.BoardArgs{Action: api.BoardStatus})
	h.until("the task has ended", func(v *fsm.View) bool { return fsm.Tasks.Get(v, "power").Ended() })
	if task := fsm.Tasks.Get(l.f.Read(), "power"); task.State != api.TaskDone || string(task.Result) != `"status"` {
		t.Errorf("the task is %s with the result %s", task.State, task.Result)
	}
	if name := <-looping; name != "node1" {
		t.Errorf("the loop runs on %q", name)
	}
}
