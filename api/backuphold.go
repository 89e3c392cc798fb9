package api

import "time"

// Limits of holds.
const (
	HoldBackupsMax = 500 // that one request holds or releases
	AnomalyHoldMin = time.Hour
	AnomalyHoldMax = 90 * 24 * time.Hour
)

// HoldArgs ask to hold the existing copies of a VM during an incident, or to release them.
type HoldArgs struct {
	VM      string `json:"vm"`               // its name; the VM may have been deleted
	VMID    string `json:"vm_id,omitzero"`   // finds its recovery points in another region, which may have its own VM with that name
	Release bool   `json:"release,omitzero"` // end the hold
	Note    string `json:"note,omitzero" private:"personal"`
}

// HeldCopies counts the copies that a request has held or released.
type HeldCopies struct {
	VMID      string   `json:"vm_id,omitzero"`
	Backups   int      `json:"backups"` // including recovery points
	Snapshots int      `json:"snapshots"`
	More      bool     `json:"more,omitzero"`     // send the request again for the others
	InTrash   bool     `json:"in_trash,omitzero"` // the disks and snapshots there are not held
	Regions   []string `json:"regions,omitzero"`  // that have recovery points of the VM; send the request there too
}

// BackupAnomaly is a hint that a VM's data was ruined after a backup.
type BackupAnomaly struct {
	Reason string    `json:"reason"` // how the next backup departs from the VM's history
	Until  time.Time `json:"until"`  // nothing deletes this backup before, unless a user releases it
}

// Active reports whether the hint still keeps its backup. It may be nil.
func (a *BackupAnomaly) Active(now time.Time) bool { return a != nil && a.Until.After(now) }
