package api

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// The states of a snapshot.
const (
	SnapshotCreating = "creating" // its task has not ended
	SnapshotReady    = "ready"
	SnapshotDeleting = "deleting" // its task has not ended
	SnapshotFailed   = "failed"   // it cannot be reverted to, only deleted: see Reason
)

// Why a snapshot was made.
const (
	SnapshotByUser     = "user"
	SnapshotBySchedule = "schedule"
	SnapshotBySafety   = "safety" // before a revert
)

// Limits of snapshots.
const (
	SnapshotsPerVMMax  = 64
	SnapshotMachineMax = 64 << 10
)

// Snapshot is a saved state of a VM that it can be rolled back to: its disks, its configuration and optionally its memory. Its
// name is VM.NAME. The snapshots of a VM form a tree: Parent is the snapshot that was current when this one was taken.
type Snapshot struct {
	Meta                        // Name is SnapshotName(VM, its own)
	VM           string         `json:"vm"`                     // name, in the same tenant
	VMID         string         `json:"vm_id"`                  // survives a rename of the VM
	Parent       string         `json:"parent,omitzero"`        // own name of a snapshot of the same VM
	Current      bool           `json:"current,omitzero"`       // this is the snapshot that was last taken or rolled back to
	Memory       bool           `json:"memory,omitzero"`        // includes memory, so a rollback resumes the running guest
	Quiesced     bool           `json:"quiesced,omitzero"`      // the guest agent had frozen the file systems
	Why          string         `json:"why"`                    // user, schedule or safety
	By           string         `json:"by,omitzero"`            // user or key that requested it
	Slot         time.Time      `json:"slot,omitzero"`          // scheduled time
	TakenAt      time.Time      `json:"taken_at,omitzero"`      // when it was ready
	State        string         `json:"state"`                  //
	Reason       string         `json:"reason,omitzero"`        // why it failed or is incomplete
	Task         string         `json:"task,omitzero"`          // task that creates or deletes it
	RestoredTask string         `json:"restored_task,omitzero"` // last task that rolled the VM's configuration back to this snapshot
	SizeBytes    int64          `json:"size_bytes,omitzero"`    // size of the saved memory; disk usage is not included
	Disks        []SnapshotDisk `json:"disks,omitzero"`
	Definition   *VM            `json:"definition,omitzero" private:"secret"` // the VM at that time
	Machine      string         `json:"machine,omitzero" hide:"all"`          // with memory: the hypervisor's own description of the guest

	Hardware *GuestHardware `json:"hardware,omitzero" since:"4"` // hardware of the VM's instance at that time

	Held bool `json:"held,omitzero" since:"5"` // it cannot be deleted until the hold of its VM is released

	Description string `json:"description,omitzero" since:"5"` // why it was taken

	Missing bool `json:"missing,omitzero" since:"6"` // it has failed because a disk no longer has it

	Expires time.Time `json:"expires,omitzero" since:"7"` // when a safety snapshot is deleted automatically, unless it is held
	// disks that were detached by the rollback that took this safety snapshot; rolling back to it attaches them again as they are
	Detached []SnapshotDisk `json:"detached,omitzero" since:"7"`
}

// Expired reports whether a safety snapshot is due for deletion.
func (s *Snapshot) Expired(now time.Time) bool {
	return !s.Expires.IsZero() && !s.Held && now.After(s.Expires)
}

// SnapshotDisk is one disk that a snapshot holds.
type SnapshotDisk struct {
	Name      string `json:"name"`
	Volume    string `json:"volume"` // name
	VolumeID  string `json:"volume_id"`
	SizeBytes int64  `json:"size_bytes,omitzero"` // as the volume says; 0: that of its image

	DataBytes int64 `json:"data_bytes,omitzero" since:"7"` // the data that the disk held, which counts against quotas
}

// SnapshotName is the name of a snapshot among those of its tenant.
func SnapshotName(vm, own string) string { return vm + "." + own }

// OwnName is the snapshot's name among those of its VM.
func (s *Snapshot) OwnName() string {
	_, own, _ := strings.Cut(s.Name, ".")
	return own
}

// copyPrefix begins the own names of snapshots that are taken for a copy alone.
const copyPrefix = "copy-"

// CopySnapshotName is the own name of a snapshot that is taken for one copy, and
// is deleted after it. random makes it one that no other snapshot has.
func CopySnapshotName(random [5]byte) string {
	sum := sha256.Sum256(random[:]) // nobody chooses such a name
	return copyPrefix + hex.EncodeToString(append(random[:], sum[:3]...))
}

// ForCopy reports whether the snapshot has a name of CopySnapshotName.
func (s *Snapshot) ForCopy() bool {
	own := s.OwnName()
	raw, err := hex.DecodeString(strings.TrimPrefix(own, copyPrefix))
	return err == nil && len(raw) == 8 && own == CopySnapshotName([5]byte(raw))
}

// Validate implements Object.
func (s *Snapshot) Validate() error {
	var p problems
	p.addErr(CheckName("tenant", s.Tenant))
	p.addErr(CheckName("vm", s.VM))
	p.addErr(CheckName("name", s.OwnName()))
	checkOneOf(&p, "state", s.State, SnapshotCreating, SnapshotReady, SnapshotDeleting, SnapshotFailed)
	checkOneOf(&p, "why", s.Why, SnapshotByUser, SnapshotBySchedule, SnapshotBySafety)
	checkText(&p, "reason", s.Reason, TextLengthMax)
	if len(s.Disks) > DisksMax {
		p.add("disks", "has %d", len(s.Disks)).Allow("at most %d", DisksMax)
	}
	if len(s.Machine) > SnapshotMachineMax {
		p.add("machine", "has %d bytes", len(s.Machine)).Allow("at most %d", SnapshotMachineMax)
	}
	return p.err()
}

// SnapshotArgs are the arguments of TaskSnapshot.
type SnapshotArgs struct {
	Name    string    `json:"name"`             // its own
	Memory  bool      `json:"memory,omitzero"`  // of a running guest
	Quiesce bool      `json:"quiesce,omitzero"` // let the guest's agent freeze its file systems meanwhile
	Slot    time.Time `json:"slot,omitzero"`    // of a schedule, which takes less than Memory or Quiesce rather than nothing

	Description string `json:"description,omitzero" since:"5"` // why it is taken
}

// CheckDescription refuses a description that is too long or has control characters.
func (a *SnapshotArgs) CheckDescription() *Error {
	var p problems
	checkDescription(&p, a.Description)
	return AsError(p.err())
}

// SnapshotRevertArgs are the arguments of TaskSnapshotRevert.
type SnapshotRevertArgs struct {
	Name   string `json:"name"`            // own name of the snapshot
	Safety string `json:"safety,omitzero"` // own name of a snapshot that is taken before; empty: none

	Shutdown ShutdownOptions `json:"shutdown,omitzero" since:"3"` // how a running guest is stopped

	// settings that need the permission to update nodes are not rolled back, unless the VM still has them
	WithoutGrants bool `json:"without_grants,omitzero" since:"6"`
}

// SnapshotDeleteArgs are the arguments of TaskSnapshotDelete.
type SnapshotDeleteArgs struct {
	Name string `json:"name"` // own name of the snapshot
}
