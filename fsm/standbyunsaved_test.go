package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestAFormerOwnerReceivesPointsAndKeepsTheDisksThatItCannotSave(t *testing.T) {
	t.Parallel()
	east, west := shopInTheEast(t)
	east.round(false)
	west.do(west.filled())
	west.do(forceToWest)
	west.do(west.step(""))
	west.tell()
	former := fsm.Volumes.Get(east.f.Read(), "default/db-root")
	east.do(fsm.ReleaseNode.Entry(fsm.NodeRelease{Node: "node1", Epoch: 1}))
	east.do(fsm.RetireVMs.Entry(shop))
	east.receive(api.GiB, "other")
	east.refuses(startDB, "has failed over")

	id := west.db().ID
	point := east.expect(api.GiB, "db")
	point.VMs[0].Definition.VM.ID = id
	east.do(fsm.AcceptPoint.Entry(point))
	kept := fsm.Volumes.Get(east.f.Read(), "default/db-root-kept")
	if east.db() != nil || east.rep().Unsaved || kept == nil || kept.ID != former.ID || kept.OwnerVM != "" {
		t.Fatalf("the former owner has %+v and the volume %+v", east.rep(), kept)
	}
	if fsm.UnconfirmedGuest(east.f.Read(), id) == nil {
		t.Error("the VM could start beside its former guest")
	}
	east.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node1", Epoch: 1}))
	if err := fsm.UnconfirmedGuest(east.f.Read(), id); err != nil {
		t.Error(err)
	}
}
