package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	weakenings(s)
	for _, vm := range s.VMs {
		if vm.Snapshots != nil {
			s.Add(service.Safeguard{Type: api.RiskSnapshots, Kind: api.KindVM, Object: &vm.Meta, Part: "schedule",
				Loss: func(*fsm.View) string {
					return "vm " + service.ShortKey(&vm.Meta) + " no longer gets scheduled snapshots"
				}})
		}
		for snapshot := range fsm.Snapshots.By(s.View, "vm_id", vm.ID) {
			if snapshot.State != api.SnapshotReady || snapshot.ForCopy() || fsm.RollbackObstacle(s.View, vm, snapshot) != nil {
				continue
			}
			s.Add(service.Safeguard{Type: api.RiskSnapshots, Kind: api.KindVM, Object: &vm.Meta, Part: snapshot.ID, Item: snapshot.OwnName(),
				Loss: func(after *fsm.View) string { return snapshotLoss(s.Reader, after, vm, snapshot) }})
		}
	}
}

func snapshotLoss(reader service.Caller, after *fsm.View, vm *api.VM, snapshot *api.Snapshot) string {
	text := "vm " + service.ShortKey(&vm.Meta) + " can no longer be rolled back to "
	if !reader.Sees(api.KindSnapshot, api.Key(snapshot.Tenant, snapshot.Name)) {
		return text + "some of its snapshots"
	}
	text += "snapshot " + service.Items
	is := service.VMIn(after, vm)
	if is == nil {
		if fsm.TrashOf(after, api.KindVM, vm.Tenant, vm.ID) != nil {
			text += " while it is in the trash"
		}
		return text
	}
	if obstacle := fsm.RollbackObstacle(after, is, snapshot); obstacle != nil {
		text += ": " + api.Reword(obstacle.Message)
	}
	return text
}
