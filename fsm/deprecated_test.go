package fsm_test

import (
	"reflect"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestTryArrivalCreatesAllVMsInACopyOrNone(t *testing.T) {
	t.Parallel()
	west := standbysInTheWest(t, "db", "web")
	in := fsm.PointArrivals(west.f.Read(), west.rep(), west.rep().Point(0).Number)
	view, _, err := west.f.TryArrival("east", in)
	if err != nil {
		t.Fatal(err)
	}
	if fsm.VMs.Len(view) != 2 || fsm.VMs.Len(west.f.Read()) != 0 {
		t.Errorf("the copy has %d VMs and the state %d, want 2 and 0", fsm.VMs.Len(view), fsm.VMs.Len(west.f.Read()))
	}

	broken := &in.VMs[1]
	broken.Backup.Disks = nil
	if _, _, err := west.f.TryArrival("east", in); err == nil || err.Code != api.CodeInvalid {
		t.Errorf("a VM without its disk gave %v", err)
	}
	view, _, refused, err := west.f.TryEachArrival("east", in)
	if err != nil || fsm.VMs.Len(view) != 1 || len(refused) != 1 || refused[broken.Definition.VM.ID] == "" {
		t.Errorf("its replacement refused %v, with the error %v", refused, err)
	}
}

func TestStoreStatusSumsUpAStore(t *testing.T) {
	t.Parallel()
	west := standbysInTheWest(t, "db", "web")
	view := west.f.Read()
	state := *fsm.BackupStoreStates.Get(view, "from-east")
	state.UsedBytes = api.GiB
	got := fsm.StoreStatus(view, &state, west.now)
	if got.Store != "from-east" || got.Backups != 2 || got.UsedBytes != api.GiB {
		t.Errorf("the status is %+v", got)
	}
	if want, _ := fsm.NewProtection(view, west.now).Store(&state); !reflect.DeepEqual(got, want) {
		t.Errorf("its replacement says %+v instead of %+v", want, got)
	}
}

func TestUpdateQuorumObstacleProtectsOnlyTheQuorum(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		voters  int
		d       fsm.Disturbance
		refused bool
	}{
		"three voters remain":    {5, fsm.Disturbance{Node: "node2", Reboots: true, Silent: []string{"node3"}}, false},
		"two voters remain":      {5, fsm.Disturbance{Node: "node2", Silent: []string{"node3", "node4"}}, true},
		"a non-voter":            {5, fsm.Disturbance{Node: "node6", Silent: []string{"node3", "node4"}}, false},
		"an unreachable node":    {5, fsm.Disturbance{Node: "node2", Silent: []string{"node2"}}, false},
		"one of two stays up":    {2, fsm.Disturbance{Node: "node2"}, false},
		"one of two is rebooted": {2, fsm.Disturbance{Node: "node2", Reboots: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			view := newHosts(t, c.voters, 6).f.Read()
			got := fsm.UpdateQuorumObstacle(view, c.d.Node, c.d.Reboots, c.d.Silent...)
			if (got != nil) != c.refused || !reflect.DeepEqual(got, c.d.QuorumObstacle(view)) {
				t.Errorf("got %v, and its replacement %v", got, c.d.QuorumObstacle(view))
			}
		})
	}
}
