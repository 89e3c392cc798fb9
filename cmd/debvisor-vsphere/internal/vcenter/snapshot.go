package vcenter

import (
	"context"
	"time"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/internal/client/vsphere"
)

// snapshotTimeout allows for the consolidation of hours of writes.
const snapshotTimeout = 4 * time.Hour

func (s *server) TakeSnapshot(vm string, _ *vsphere.None) error {
	return s.doWithin(context.Background(), snapshotTimeout, "take a snapshot", func(ctx context.Context) error {
		s.snapshots.Store(vm, nil) // it may come to exist even if the answer is lost
		task, err := s.vm(vm).CreateSnapshot(ctx, vsphere.Snapshot, "Temporary. It can be deleted when no rehearsal is running.", false, false)
		if err != nil {
			return err
		}
		info, err := task.WaitForResult(ctx)
		if err != nil {
			return err
		}
		s.snapshots.Store(vm, info.Result)
		return nil
	})
}

func (s *server) RemoveSnapshot(ref string, _ *vsphere.None) error {
	s.snapshots.Delete(ref)
	return s.doWithin(context.Background(), snapshotTimeout, "remove the snapshot", func(ctx context.Context) error {
		vm := s.vm(ref)
		var state mo.VirtualMachine
		if err := vm.Properties(ctx, vm.Reference(), []string{"snapshot"}, &state); err != nil {
			return err
		}
		for _, snapshot := range rehearsalSnapshots(&state) {
			started, err := methods.RemoveSnapshot_Task(ctx, s.client, &types.RemoveSnapshot_Task{This: snapshot, Consolidate: new(true)})
			if err != nil {
				return err
			}
			if err := object.NewTask(s.client, started.Returnval).Wait(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func rehearsalSnapshots(vm *mo.VirtualMachine) (found []reference) {
	if vm.Snapshot == nil {
		return nil
	}
	for left := vm.Snapshot.RootSnapshotList; len(left) > 0; left = append(left[1:], left[0].ChildSnapshotList...) {
		if left[0].Name == vsphere.Snapshot {
			found = append(found, left[0].Snapshot)
		}
	}
	return found
}
