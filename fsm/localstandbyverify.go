package fsm

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// The findings of a node that compares the volumes of a standby with the held point in its store.
const (
	VerifyIntact       = "intact"       // all blocks match, or were repaired
	VerifyDamaged      = "damaged"      // committed before the first repair
	VerifyUnrepairable = "unrepairable" // the standby needs new volumes
	VerifyFailed       = "failed"       // the comparison was not possible; a round renews the point
)

// VerifyReport is the body of standby.verify.
type VerifyReport struct {
	VM       string `json:"vm"`       // ID
	Manifest string `json:"manifest"` // of the held point
	Node     string `json:"node"`
	Epoch    uint64 `json:"epoch"`
	Finding  string `json:"finding"`
	Detail   string `json:"detail,omitzero"`
}

// StandbyVerifiable reports whether the volumes of a standby should equal its held point. After a cluster restore they may be newer.
func StandbyVerifiable(r Reader, s *api.LocalStandby) bool {
	return standbystate.Of(s).Complete() && !s.Unconfirmed && !CopyLost(r, s.Disks)
}

// ReportStandbyVerification records a finding about the volumes of a standby.
var ReportStandbyVerification = effect("standby.verify", func(tx *Tx, in VerifyReport) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	vm, s, err := editLocalStandby(tx, in.VM)
	if err != nil {
		return err
	}
	if s.Node != in.Node || !StandbyVerifiable(tx, s) || s.Held.Content.Manifest != in.Manifest {
		return vmConflict(vm, "its standby has changed in the meantime")
	}
	switch in.Finding {
	case VerifyIntact:
		s.VerifiedAt = tx.Time
		s.Damaged = ""
		s.Unrepairable = false
	case VerifyDamaged, VerifyUnrepairable:
		s.Damaged = cmp.Or(api.CleanText(in.Detail, api.TextLengthMax), "its blocks differ from their checksums")
		s.Unrepairable = in.Finding == VerifyUnrepairable
	case VerifyFailed:
		if s.Next == nil {
			noteStandbyError(tx, s, s.Held.Number, "the standby cannot be verified: "+in.Detail)
		}
	default:
		return api.Invalid("finding", "is %.32q", in.Finding).Allow("intact, damaged, unrepairable, failed")
	}
	LocalStandbys.put(tx, *s)
	return nil
}).forAgents().from(VersionSafeStandby)

// keepUnverifiedPoint records the last round as a backup if a VM is about to start on volumes that were not compared with it
// since the promotion became necessary. Damage in them would otherwise outlast the only intact copy of those writes.
// task is nil for an automatic failover. The result is the name of the backup, or empty.
func keepUnverifiedPoint(tx *Tx, vm *api.VM, s *api.LocalStandby, task *api.Task) string {
	if !safeStandbys(tx) || !StandbyVerifiable(tx, s) {
		return ""
	}
	since := lastWrite(tx, vm.ID, tx.Time)
	if task != nil {
		if s.Held.Number > task.Created && s.Damaged == "" { // the promotion's own round has compared them
			return ""
		}
		since = task.CreatedAt
	}
	if !s.VerifiedAt.Before(since) && s.Damaged == "" {
		return ""
	}
	key, err := backupOfPoint(tx, vm)
	if err != nil { // a missing store or the limit of backups must not keep the VM down
		return ""
	}
	_, name := api.SplitKey(key)
	return name
}
