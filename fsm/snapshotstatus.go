package fsm

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

// noRollback begins the last part of the reason of a snapshot whose disks the VM no longer has.
const noRollback = "cannot be rolled back: "

// SnapshotReason is the reason of a ready snapshot with its present RollbackObstacle. The stored one follows only the disks.
func SnapshotReason(r Reader, vm *api.VM, s *api.Snapshot) string {
	obstacle := RollbackObstacle(r, vm, s)
	if obstacle != nil {
		obstacle = obstacle.Reworded()
	}
	return reasonWith(s, obstacle)
}

func reasonWith(s *api.Snapshot, obstacle *api.Error) string {
	if obstacle == nil {
		return ownReason(s)
	}
	own := api.CleanText(ownReason(s), api.TextLengthMax/2)
	return strings.TrimPrefix(own+"; ", "; ") + noRollback + obstacle.Message
}

// ownReason is the reason of a snapshot without the part that followSnapshots maintains.
func ownReason(s *api.Snapshot) string {
	own, _, found := strings.Cut(s.Reason, noRollback)
	if !found {
		return own
	}
	return strings.TrimSuffix(own, "; ")
}

// followSnapshots runs after every accepted entry, and keeps the reasons of snapshots true.
func followSnapshots(tx *Tx) {
	if tx.ClusterVersion() < VersionLastingSnapshots || Snapshots.Len(tx) == 0 {
		return
	}
	seen := map[string]bool{}
	for _, c := range tx.changes {
		var vm *api.VM
		switch c.kind {
		case api.KindVM:
			vm = VMs.Get(tx, c.key)
		case api.KindVolume:
			vm = first(VMs.By(tx, "volume", c.key))
		case api.KindSnapshot:
			if s := Snapshots.Get(tx, c.key); s != nil {
				vm = first(VMs.By(tx, "id_of", s.VMID))
			}
		}
		if vm != nil && !seen[vm.ID] {
			seen[vm.ID] = true
			noteRollbackObstacles(tx, vm)
		}
	}
}

func noteRollbackObstacles(tx *Tx, vm *api.VM) {
	for _, row := range snapshotsOf(tx, vm.ID) {
		if row.State != api.SnapshotReady {
			continue
		}
		s := *row
		s.Reason = reasonWith(row, sameDisks(tx, vm, row))
		if s.Reason != row.Reason {
			Snapshots.put(tx, s)
		}
	}
}
