package api

import (
	"cmp"
	"slices"
	"time"
)

// The task verbs of standbys on another node.
const (
	TaskStandbySync    = "vm.standby_sync"    // replicate now; args: StandbySyncArgs
	TaskStandbyPromote = "vm.standby_promote" // move the VM to its standby; args: StandbyPromoteArgs
)

// Limits and defaults of a standby.
const (
	StandbyRPOMin      = 30 * time.Second
	StandbyRPODefault  = time.Minute
	StandbyRPOMax      = 24 * time.Hour
	StandbyLossFactor  = 5 // the default max_loss is this many times the RPO
	StandbyLossMax     = 30 * 24 * time.Hour
	StandbyWaitDefault = 2 * time.Minute
	StandbyWaitMax     = 24 * time.Hour
)

// LabelStandbyStore, with the value "true", reserves a directory store for the standbys on its node.
const LabelStandbyStore = "debvisor/standby"

// ForStandbys reports whether the store is reserved for the standbys on its node.
func (s *BackupStore) ForStandbys() bool {
	return s.Labels[LabelStandbyStore] == "true" && s.Node != ""
}

// StandbyPolicy keeps a copy of a VM's local disks on another node, from which the VM can fail over.
type StandbyPolicy struct {
	// how far the copy may be behind, from 30 seconds; default: 1 minute
	RPO time.Duration `json:"rpo_ns,omitzero"`
	// a failover that could lose more waits for an operator; default: 5 times the RPO
	MaxLoss *time.Duration `json:"max_loss_ns,omitzero"`
	// time that a failed node gets to return before the VM fails over; default: 2 minutes
	Wait *time.Duration `json:"wait_ns,omitzero"`
	Node string         `json:"node,omitzero" refers:"node"` // node of the copy, unless the VM runs there; default: chosen by the cluster
	Pool string         `json:"pool,omitzero" refers:"pool"` // local pool of the copy; default: the pool of each disk, if the node has it
}

// RPOLimit is the RPO or its default.
func (s *StandbyPolicy) RPOLimit() time.Duration { return cmp.Or(s.RPO, StandbyRPODefault) }

// LossLimit is max_loss or its default.
func (s *StandbyPolicy) LossLimit() time.Duration {
	if s.MaxLoss == nil {
		return StandbyLossFactor * s.RPOLimit()
	}
	return *s.MaxLoss
}

// WaitTime is wait or its default.
func (s *StandbyPolicy) WaitTime() time.Duration {
	if s.Wait == nil {
		return StandbyWaitDefault
	}
	return *s.Wait
}

func (v *VM) checkStandby(p *problems) {
	s := v.Standby
	if s == nil {
		return
	}
	checkSpan(p, "standby.rpo_ns", s.RPO, StandbyRPOMin, StandbyRPOMax)
	if s.MaxLoss != nil {
		checkSpan(p, "standby.max_loss_ns", *s.MaxLoss, 0, StandbyLossMax)
	}
	checkSpan(p, "standby.wait_ns", s.WaitTime(), 0, StandbyWaitMax)
	if s.Node != "" {
		p.addErr(CheckName("standby.node", s.Node))
	}
	if s.Pool != "" {
		p.addErr(CheckName("standby.pool", s.Pool))
	}
}

// StandbySyncArgs are the arguments of TaskStandbySync.
type StandbySyncArgs struct {
	// after a cluster restore: the VM's own disks are current; the standby is saved as a backup, and then overwritten
	Confirm bool `json:"confirm,omitzero"`
}

// StandbyPromoteArgs are the arguments of TaskStandbyPromote.
type StandbyPromoteArgs struct {
	// continue if the last writes cannot be replicated, even beyond max_loss
	AcceptLoss bool `json:"accept_loss,omitzero"`
}

// LocalStandby is the state of a VM's standby on another node. Its name is the VM's ID.
//
// A round has four steps. The leader sets Round. The VM's node writes a point into the store on Node, and sets Next. Node reads the
// changes once, and sets Writing. It then writes them to the volumes, and Next becomes Held.
type LocalStandby struct {
	Meta
	Node      string        `json:"node,omitzero"` // empty: it has no place yet
	Pool      string        `json:"pool,omitzero"` // the VM's setting when the standby was placed
	Disks     []StandbyDisk `json:"disks,omitzero"`
	Snapshots []Snapshot    `json:"snapshots,omitzero"` // in the volumes, from when the VM used them

	Round   *StandbyRound `json:"round,omitzero"`
	Next    *StandbyPoint `json:"next,omitzero"`
	Writing bool          `json:"writing,omitzero"` // the volumes hold a mix of Held and Next
	Held    *StandbyPoint `json:"held,omitzero"`

	// log index at which a migration got the volumes; unless it commits, they are compared with Next and restored from it
	Overwritten uint64 `json:"overwritten,omitzero" since:"4"`
	// a migration needs a verification that ends after this time
	VerifyAfter time.Time `json:"verify_after,omitzero" since:"4"`

	VerifiedAt time.Time `json:"verified_at,omitzero" since:"4"` // when all blocks of the volumes last matched their checksums
	Damaged    string    `json:"damaged,omitzero" since:"4"`     // damage that a verification found, and that is not repaired yet

	Unrepairable bool `json:"unrepairable,omitzero" since:"4"` // the repair has failed, so the standby needs new volumes

	Unfit    string           `json:"unfit,omitzero" since:"4"`    // why the VM could not start on Node
	UnfitAt  time.Time        `json:"unfit_at,omitzero" since:"4"` // when that began
	Previous *PreviousStandby `json:"previous,omitzero" since:"4"` // set while the standby moves
	// the last round of lost or damaged volumes, which stays in its store until new ones are complete
	Stored *StandbyPoint `json:"stored,omitzero" since:"4"`

	Error    string    `json:"error,omitzero"`  // of the last attempt
	Failed   uint64    `json:"failed,omitzero"` // log index at which that attempt began
	FailedAt time.Time `json:"failed_at,omitzero"`

	ShutDown    *StandbyShutdown  `json:"shut_down,omitzero"`   // the VM's node was shut down cleanly
	Unconfirmed bool              `json:"unconfirmed,omitzero"` // the cluster was restored, so either copy may be the current one
	HaltedBy    string            `json:"halted_by,omitzero"`   // task that has stopped the VM, and starts it again
	Promoted    *StandbyPromotion `json:"promoted,omitzero"`    // the last promotion
}

// Validate implements Object.
func (*LocalStandby) Validate() error { return nil }

// Disk finds the copy of a volume by that volume's ID; nil: it has none.
func (s *LocalStandby) Disk(source string) *StandbyDisk {
	if i := slices.IndexFunc(s.Disks, func(d StandbyDisk) bool { return d.Source == source }); i >= 0 {
		return &s.Disks[i]
	}
	return nil
}

// PreviousStandby is the copy that a moving standby keeps until its new one is complete. It becomes the standby again if the VM
// loses its disks before that.
type PreviousStandby struct {
	Node       string        `json:"node"`
	Pool       string        `json:"pool,omitzero"`
	Disks      []StandbyDisk `json:"disks"`
	Held       *StandbyPoint `json:"held"`
	VerifiedAt time.Time     `json:"verified_at,omitzero"`
}

// StandbyDisk pairs a volume of a VM with its copy.
type StandbyDisk struct {
	Source string `json:"source"`         // ID of the VM's volume
	Volume string `json:"volume"`         // ID of the copy
	Holds  string `json:"holds,omitzero"` // name of the disk in the held point; empty: the copy is blank
}

// StandbyRound asks a VM's node for a point.
type StandbyRound struct {
	Number uint64    `json:"number,omitzero"` // index of the entry that opened it
	Time   time.Time `json:"time,omitzero"`   // the point has all writes until then
	Store  string    `json:"store"`
	Gen    uint64    `json:"gen,omitzero"`   // of the instance
	Epoch  uint64    `json:"epoch,omitzero"` // of its node
	Final  bool      `json:"final,omitzero"` // the VM has been off since, so the point has all writes
}

// StandbyPoint is all disks of a VM at one instant, in a store. One without a number has diverged: later rounds
// are compared with it, but no VM starts from it.
type StandbyPoint struct {
	StandbyRound
	Content BackupContent `json:"content"`
}

// Instant is the last time at which the disks are known to have had the point's data.
func (p *StandbyPoint) Instant() time.Time {
	if p.Content.Time.After(p.Time) {
		return p.Content.Time
	}
	return p.Time
}

// StandbyShutdown identifies the end of a node's epoch.
type StandbyShutdown struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
}

// StandbyPromotion records a move of a VM to its standby.
type StandbyPromotion struct {
	From string        `json:"from"`
	To   string        `json:"to"`
	At   time.Time     `json:"at"`
	Loss time.Duration `json:"loss_ns"`       // span of the writes that may not have been replicated
	Task string        `json:"task,omitzero"` // empty: it was an automatic failover

	Backup string `json:"backup,omitzero" since:"4"` // name of the backup of the last round, if the volumes were not verified first
}

// FormerCopy is the volumes that a VM has left for its standby, until their node has saved them in its store. It outlives the VM.
type FormerCopy struct {
	Meta
	Node       string           `json:"node"`
	Definition BackupDefinition `json:"definition"`
	Disks      []StandbyDisk    `json:"disks"` // in the order of the definition; holds is the name of the disk
	Snapshots  []Snapshot       `json:"snapshots,omitzero"`
	Time       time.Time        `json:"time"`              // of the last possible write
	Diverged   bool             `json:"diverged,omitzero"` // they may have writes that the VM lacks, so they become a backup
	Round      *StandbyRound    `json:"round,omitzero"`    // the attempt to save them
	Error      string           `json:"error,omitzero"`    // of the last attempt

	// manifest of the point that the VM's new disks held before a move without loss; they track their changes since then
	Baseline string `json:"baseline,omitzero" since:"4"`
}

// Validate implements Object.
func (*FormerCopy) Validate() error { return nil }

// StandbyGarbage counts what rounds have left in a store since its last garbage collection. Its name is the store's.
type StandbyGarbage struct {
	Meta
	Points int   `json:"points,omitzero"`
	Bytes  int64 `json:"bytes,omitzero"`
}

// Validate implements Object.
func (*StandbyGarbage) Validate() error { return nil }

// The states of a standby.
const (
	StandbyReady       = "ready"        // it has all disks, within the RPO
	StandbyCopying     = "copying"      // a disk has no complete copy yet
	StandbyLagging     = "lagging"      // it is further behind than the RPO
	StandbyFailing     = "failing"      // it has no usable node, or its rounds fail
	StandbyFailingOver = "failing-over" // the VM's node has failed, and the VM is about to start from the standby
	StandbyBlocked     = "blocked"      // the VM waits for its node or for an operator
)

// StandbyStatus says what the failure of a VM's node would lose.
type StandbyStatus struct {
	Tenant string `json:"tenant"`
	VM     string `json:"vm"`
	From   string `json:"from,omitzero"` // node that has the VM's disks
	Node   string `json:"node,omitzero"` // node of the standby
	State  string `json:"state"`         // ready, copying, lagging, failing, failing-over or blocked
	Reason string `json:"reason,omitzero"`

	RPO     time.Duration `json:"rpo_ns"`
	MaxLoss time.Duration `json:"max_loss_ns"`
	Wait    time.Duration `json:"wait_ns"`

	SyncedAt time.Time      `json:"synced_at,omitzero"` // the standby has all writes until then
	Loss     *time.Duration `json:"loss_ns,omitzero"`   // span of the writes that it may lack; omitted: it has no complete copy
	Obstacle string         `json:"obstacle,omitzero"`  // why the VM would not fail over to it without an operator

	SentBytes int64         `json:"sent_bytes,omitzero"`  // in the last round, after compression
	ReadBytes int64         `json:"read_bytes,omitzero"`  // from the disks, in the last round
	Duration  time.Duration `json:"duration_ns,omitzero"` // of the last round
	Volumes   []string      `json:"volumes,omitzero"`

	Promoted  *StandbyPromotion `json:"promoted,omitzero"`   // the last promotion
	UnsavedOn []string          `json:"unsaved_on,omitzero"` // nodes with writes that a failover has left behind, and that are in no backup
	Diverged  []string          `json:"diverged,omitzero"`   // backups with such writes
}

// StandbyList is the status of standbys.
type StandbyList struct {
	Items []StandbyStatus `json:"items"`
}

// DiskOfVolume finds a disk by the ID of the volume that it was read from; nil: there is none.
func (b *BackupContent) DiskOfVolume(id string) *BackupDisk {
	if i := slices.IndexFunc(b.Disks, func(d BackupDisk) bool { return d.VolumeID == id }); i >= 0 {
		return &b.Disks[i]
	}
	return nil
}
