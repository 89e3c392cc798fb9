package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// A migration onto a standby writes the VM's last changes to the standby's volumes, and its commit swaps the copies as a promotion
// does. Meanwhile the held point is also the next one. Whatever else ends the migration, the standby's node therefore writes that
// point again from its store, and a failover waits for that as for any round.

// standbyErrorGrace is how long a migration waits for a failing standby, e.g. one whose node has just restarted.
const standbyErrorGrace = time.Minute

// StandbyTarget is what a migration to the node of a VM's standby would find there.
type StandbyTarget struct {
	Node     string // of the standby, or of the former disks that are becoming it; empty: there is none
	Obstacle string // why the migration has to copy whole disks
	Error    string // of the standby's last attempt, which has the same effect if it lasts
}

// Usable reports whether a migration to node would send only changes.
func (t StandbyTarget) Usable(node string) bool {
	return node != "" && node == t.Node && t.Obstacle == "" && t.Error == ""
}

// StandbyTargetOf says whether a VM can migrate onto its standby.
func StandbyTargetOf(r Reader, vm *api.VM) StandbyTarget {
	s := LocalStandbys.Get(r, vm.ID)
	if s == nil {
		return StandbyTarget{}
	}
	if s.Node != "" {
		return StandbyTarget{Node: s.Node, Obstacle: standbyMigrationObstacle(r, vm, s), Error: s.Error}
	}
	for f := range FormerCopies.By(r, "vm_id", vm.ID) {
		target := StandbyTarget{Node: f.Node, Error: f.Error}
		target.Obstacle = standbyMigrationObstacle(r, vm, &api.LocalStandby{Node: f.Node, Disks: f.Disks})
		if !FormerCopyOpen(r, f) && f.Error == "" {
			if why, passing := StandbyStoreProblem(r, f.Node); !passing {
				target.Error = why
			}
		}
		return target
	}
	return StandbyTarget{}
}

func standbyMigrationObstacle(r Reader, vm *api.VM, s *api.LocalStandby) string {
	source, passing := StandbySourceProblem(r, vm)
	switch {
	case !safeStandbys(r):
		return "cluster version 4 is not active"
	case source != "" && !passing:
		return source
	case len(snapshotsOf(r, vm.ID)) > 0:
		return "its snapshots are not in the standby"
	case standbystate.Of(s).NeedsNewVolumes():
		return "the standby needs new volumes"
	case vm.On() != Runnable(r, vm).On():
		return "the VM is being started or stopped"
	case len(s.Disks) > len(vm.Disks):
		return "the standby has other disks than the VM"
	}
	if why := standbyNodeProblem(r, vm, s); why != "" {
		return why
	}
	for i, own := range diskVolumes(r, vm) {
		if why := copyObstacle(r, own, s.Disk(own.ID)); why != "" {
			return "disk " + vm.Disks[i].Name + " " + why
		}
		if vm.On() && vm.Disks[i].ReadOnly {
			return "disk " + vm.Disks[i].Name + " is read-only"
		}
	}
	return ""
}

// copyObstacle says why a guest could not continue on the copy of one of its volumes; empty: it could.
func copyObstacle(r Reader, own *api.Volume, d *api.StandbyDisk) string {
	if d == nil || d.Holds == "" {
		return "has no complete copy yet"
	}
	switch standby := StandbyVolumeOf(r, *d); {
	case own.Node != "":
		return "is pinned to its node"
	case standby.Pool != own.Pool || cmp.Or(standby.Format, api.FormatQCOW2) != cmp.Or(own.Format, api.FormatQCOW2):
		return "has its copy in another pool or format"
	case volumeBytes(r, standby) > volumeBytes(r, own):
		return "is smaller than its copy"
	}
	return ""
}

// StandbyMigrationWait says what a migration to a node waits for, so that it can use the standby there; empty: nothing.
// Rounds continue during that time.
func StandbyMigrationWait(r Reader, vm *api.VM, task *api.Task, node string, now time.Time) string {
	target := StandbyTargetOf(r, vm)
	if node == "" || node != target.Node || target.Obstacle != "" {
		return ""
	}
	if target.Error == "" {
		return standbyPreparation(r, vm, task, node)
	}
	if now.Sub(task.CreatedAt) < standbyErrorGrace {
		return "waiting for the standby on node " + node + ": " + target.Error
	}
	return ""
}

// standbyPreparation names the next step before a task can use a standby that has no obstacle; empty: there is none.
// The verification is needed because the guest would otherwise inherit silent damage in the volumes.
func standbyPreparation(r Reader, vm *api.VM, task *api.Task, node string) string {
	s := LocalStandbys.Get(r, vm.ID)
	switch {
	case s.Node == "":
		return "waiting until the former disks on node " + node + " are the standby"
	case s.Overwritten != 0:
		return "restoring the standby on node " + node + " after an aborted migration"
	case !hasBaseline(r, vm, s):
		return "replicating to the standby on node " + node
	case s.Damaged != "" || s.VerifiedAt.Before(task.CreatedAt):
		return "verifying the standby on node " + node
	}
	return ""
}

// hasBaseline reports whether the VM's node can tell what the standby lacks, and its volumes are large enough for that.
func hasBaseline(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	if s.Previous != nil || len(UncopiedDisks(r, vm, s)) > 0 {
		return false
	}
	for _, own := range diskVolumes(r, vm) {
		if volumeBytes(r, StandbyVolumeOf(r, *s.Disk(own.ID))) < volumeBytes(r, own) {
			return false
		}
	}
	if !vm.On() {
		return s.Held.Final
	}
	i := Instances.Get(r, vm.ID)
	return i != nil && s.Held.Gen == i.Gen
}

// MigrationWait is the body of standby.await.
type MigrationWait struct {
	Task string `json:"task"`
	Node string `json:"node"` // that placement has chosen
}

// AwaitStandby shows what a pending migration waits for, and asks the standby's node for a verification.
var AwaitStandby = effect("standby.await", func(tx *Tx, in MigrationWait) *api.Error {
	row, err := taskIn(tx, in.Task, api.TaskPending)
	if err != nil {
		return err
	}
	if row.Verb != api.TaskMigrate {
		return api.Errorf(api.CodeConflict, "is not a migration").On(api.KindTask, in.Task)
	}
	vm, s, err := editLocalStandby(tx, cmp.Or(VMs.Get(tx, row.Object), &api.VM{}).ID)
	if err != nil {
		return err
	}
	task := *row
	task.Step = api.CleanText(StandbyMigrationWait(tx, vm, row, in.Node, tx.Time), api.TextLengthMax)
	Tasks.put(tx, task)
	if s.VerifyAfter.Before(task.CreatedAt) {
		s.VerifyAfter = task.CreatedAt
		LocalStandbys.put(tx, *s)
	}
	return nil
}).from(VersionSafeStandby)

// beginOntoStandby gives the volumes of a standby to a migration.
func beginOntoStandby(tx *Tx, in MigrationBegin, vm *api.VM, task *api.Task) *api.Error {
	if !StandbyTargetOf(tx, vm).Usable(in.To) || standbyPreparation(tx, vm, task, in.To) != "" {
		return vmConflict(vm, "has no standby on node %s that is ready for the migration", in.To)
	}
	s := *LocalStandbys.Get(tx, vm.ID)
	if s.Next != nil || s.Held.Content.Manifest != in.Baseline || !hasExactly(tx, vm, in.Volumes) {
		return vmConflict(vm, "its disks or its standby have changed in the meantime")
	}
	s.Round = nil
	s.Next = s.Held
	s.Writing = true
	s.Overwritten = tx.Index
	LocalStandbys.put(tx, s)
	return nil
}

// hasExactly reports whether these are the IDs of a VM's volumes.
func hasExactly(r Reader, vm *api.VM, ids []string) bool {
	omitted := func(v *api.Volume) bool { return !slices.Contains(ids, v.ID) }
	return len(ids) == len(vm.Disks) && !slices.ContainsFunc(diskVolumes(r, vm), omitted)
}

// StandbyReceiving reports whether a migration has the volumes of a standby.
func StandbyReceiving(r Reader, s *api.LocalStandby) bool {
	if s == nil || s.Overwritten == 0 {
		return false
	}
	i := Instances.Get(r, s.Name)
	return i != nil && i.Migration != nil && i.Migration.Begun == s.Overwritten
}

// commitOntoStandby makes the volumes of the standby the VM's own, which become a former copy.
func commitOntoStandby(tx *Tx, vm *api.VM, m *api.Migration) *api.Error {
	_, s, err := editLocalStandby(tx, vm.ID)
	if err != nil {
		return err
	}
	if !StandbyReceiving(tx, s) || copyNode(tx, s.Disks) != m.To {
		return vmConflict(vm, "has lost its standby on node %s during the migration", m.To)
	}
	if !hasExactly(tx, vm, m.Volumes) || len(snapshotsOf(tx, vm.ID)) > 0 {
		return vmConflict(vm, "its disks or snapshots have changed during the migration")
	}
	if err := swapCopies(tx, vm, s); err != nil {
		return err
	}
	s.ShutDown = nil
	LocalStandbys.put(tx, *s)
	return nil
}

// migratingOntoStandby is the node to whose standby a volume is being migrated; empty: there is none.
func migratingOntoStandby(r Reader, v *api.Volume) string {
	for s := range LocalStandbys.Ordered(r, "overwritten") {
		if StandbyReceiving(r, s) && s.Disk(v.ID) != nil {
			return s.Node
		}
	}
	return ""
}
