package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// DamageReport is the body of backup.damage.
type DamageReport struct {
	Node    string        `json:"node"`
	Epoch   uint64        `json:"epoch"`
	Store   string        `json:"store"`
	Tenant  string        `json:"tenant"`
	Checked []BackupCheck `json:"checked"`
}

// ReportBackupDamage marks backups as damaged or healed. It comes from a node that works on the tenant's backups, or from a
// voter, which reads single files.
var ReportBackupDamage = effect("backup.damage", func(tx *Tx, in DamageReport) *api.Error {
	node, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return err
	}
	if allowed, _ := BackupAccess(tx, in.Node, in.Store, in.Tenant); !allowed && !node.Voter {
		return api.Errorf(api.CodeConflict, "node %s has no work in this store", in.Node).On(api.KindBackupStore, in.Store)
	}
	return noteChecks(tx, in.Store, slices.DeleteFunc(in.Checked, func(c BackupCheck) bool {
		b := BackupOfManifest(tx, in.Store, c.Manifest)
		return b == nil || b.TenantInStore() != in.Tenant || b.State != api.BackupReady
	}))
}).forAgents().from(VersionStoreReports)

// SalvageReport is the body of replica.salvage.
type SalvageReport struct {
	Node     string      `json:"node"`
	Epoch    uint64      `json:"epoch"`
	VolumeID string      `json:"volume_id"`
	Salvage  api.Salvage `json:"salvage"`
}

// ReportSalvage records the data that a volume lacks, before its replica becomes ready.
var ReportSalvage = effect("replica.salvage", func(tx *Tx, in SalvageReport) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	name := api.ReplicaName(in.VolumeID, in.Node)
	have := Replicas.Get(tx, name)
	if have == nil || have.Kind != api.KindVolume || have.State == api.ReplicaReady {
		return api.Errorf(api.CodeConflict, "is not being restored").On(api.KindReplica, name)
	}
	replica := *have
	replica.Salvage = nil
	if !in.Salvage.Empty() {
		replica.Salvage = new(in.Salvage.Bounded())
	}
	Replicas.put(tx, replica)
	return nil
}).forAgents().from(VersionStoreReports)

// BackupCopies lists the ready copies of a backup in other stores.
func BackupCopies(r Reader, b *api.Backup) []*api.Backup {
	return slices.DeleteFunc(BackupsOf(r, b.Tenant, b.VMID), func(other *api.Backup) bool {
		return other.Manifest != b.Manifest || other.Store == b.Store || other.State != api.BackupReady
	})
}
