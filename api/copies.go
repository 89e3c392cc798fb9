package api

import "time"

// The kinds of a DataCopy.
const (
	CopyDisk     = "disk"     // a volume that the VM uses
	CopyStandby  = "standby"  // on another node
	CopySnapshot = "snapshot" // inside the volumes of the VM or of its standby
	CopyBackup   = "backup"   // also a recovery point that this region stores
	CopyRegion   = "region"   // the newest recovery point in another region
	CopyVolume   = "volume"   // a volume that was set aside, or that no VM uses
	CopyTrash    = "trash"    // a deleted volume
	CopyUnknown  = "unknown"  // a volume in a pool that the cluster does not account for
)

// The states of a DataCopy.
const (
	CopyReachable   = "reachable"
	CopyUnreachable = "unreachable" // its node, pool or store does not answer
	CopyLost        = "lost"        // its file is missing, or its node was removed
	CopyDamaged     = "damaged"
	CopyIncomplete  = "incomplete" // it has not been written completely
)

// DataCopiesMax is how many entries a list of copies has.
const DataCopiesMax = 10_000

// DataCopy is one copy of a VM's data. It is derived when it is read, and never stored.
type DataCopy struct {
	ID     string   `json:"id"`   // KIND/NAME, or standby
	Kind   string   `json:"kind"` // disk, standby, snapshot, backup, region, volume, trash or unknown
	Tenant string   `json:"tenant"`
	VM     string   `json:"vm,omitzero"`     // current or last name; empty: no VM is known to have used it
	Disks  []string `json:"disks,omitzero"`  // names of the disks that it holds
	Origin string   `json:"origin,omitzero"` // how it came about, e.g. replaced by a restore

	Time     time.Time `json:"time,omitzero"`     // the instant that it holds; omitted: unknown
	Current  bool      `json:"current,omitzero"`  // it has all writes of the VM
	Diverged bool      `json:"diverged,omitzero"` // the VM has continued without some of its writes, or may have
	// ancestor: the VM has all of its writes; discarded: a user has rolled some back; left_behind: a failure has cost the VM some;
	// or unknown. The VM's own disks have none.
	Descent string `json:"descent,omitzero"`

	Node     string `json:"node,omitzero"` // empty: it is on shared storage, in a bucket or in another region
	Zone     string `json:"zone,omitzero"`
	Location string `json:"location,omitzero"` // its pool, store or region, e.g. store vault

	State      string    `json:"state"`                // reachable, unreachable, lost, damaged or incomplete
	Reason     string    `json:"reason,omitzero"`      // why it is not reachable
	VerifiedAt time.Time `json:"verified_at,omitzero"` // when all of its blocks were last checked
	SizeBytes  int64     `json:"size_bytes,omitzero"`  // of its disks, as a guest sees them
	Expires    time.Time `json:"expires,omitzero"`     // when it leaves the trash
}

// DataCopies lists copies. The disks of a VM come first, and then the newest copies.
type DataCopies struct {
	Items     []DataCopy `json:"items"`
	LostDisks []string   `json:"lost_disks,omitzero"` // disks of the VM that a recovery would replace
	Notes     []string   `json:"notes,omitzero"`
	Hints     []string   `json:"hints,omitzero"`     // the notes without commands and flags; absent: they have none
	Truncated bool       `json:"truncated,omitzero"` // there are more, older copies
}

// LostVMs lists the VMs that need a recovery, highest priority first.
type LostVMs struct {
	Items []LostVM `json:"items"`
	Notes []string `json:"notes,omitzero"` // warnings about VMs that the list omits
	Hints []string `json:"hints,omitzero"` // the notes without commands and flags; absent: they have none
}

// LostVM is a VM that cannot read some of its disks.
type LostVM struct {
	Tenant string   `json:"tenant"`
	VM     string   `json:"vm"`
	Disks  []string `json:"disks"`
}

// RecoverVMArgs say how a VM is recovered.
type RecoverVMArgs struct {
	From     string `json:"from,omitzero"`      // ID of the copy to use; default: the newest usable copy of each disk
	AllDisks bool   `json:"all_disks,omitzero"` // also replace healthy disks
	Pool     string `json:"pool,omitzero"`      // for the restored disks; default: their current pools
}

// RecoveredVM is the answer to a recovery. The replicas of the volumes, or else the task, show its progress.
type RecoveredVM struct {
	VM      *VM      `json:"vm"`
	Copies  []string `json:"copies"`           // IDs of the copies that are used
	Volumes []string `json:"volumes,omitzero"` // that are being restored
	Task    *Task    `json:"task,omitzero"`    // that promotes the standby
	Blank   []string `json:"blank,omitzero"`   // lost disks without a usable copy, image or source
	Notes   []string `json:"notes,omitzero"`   // as in the plan

	FromImage   []string `json:"from_image,omitzero"`   // lost disks without a copy that start again from their image or source
	NoteDetails []Note   `json:"note_details,omitzero"` // the notes as data
}
