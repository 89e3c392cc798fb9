package api

import "time"

// The states of an instance.
const (
	InstancePending  = "pending"  // no node owns it: see Decision for why
	InstanceAssigned = "assigned" // a node owns it and has not reported yet
	InstanceStarting = "starting"
	InstanceRunning  = "running"
	InstancePaused   = "paused"
	InstanceStopped  = "stopped" // owned, defined or not, and not executing
	InstanceFailed   = "failed"  // its node tried and gave a reason
)

// AddressesMax is how many addresses of a guest are kept.
const AddressesMax = 32

// FormerVMsMax is how many former keys of a renamed VM are kept.
const FormerVMsMax = 16

// PendingMax is how many edits that wait are kept.
const PendingMax = 32

// Instance is what became of a VM: who owns it and what that node reports.
// It is keyed by the VM's ID and written by transitions only. Owner, Gen,
// Decision and SnapshotSlot are the leader's, GuestCall is that of whoever makes
// the call; the rest is the owning node's.
type Instance struct {
	Meta                 // Name is the VM's ID
	VM         string    `json:"vm"`                   // key of the VM, tenant/name
	Gen        uint64    `json:"gen,omitzero"`         // grows with every assignment; a fencing token
	Owner      string    `json:"owner,omitzero"`       // name of the node that may run it
	OwnerEpoch uint64    `json:"owner_epoch,omitzero"` // the owner's epoch at assignment
	Decision   *Decision `json:"decision,omitzero"`    // why there, or why nowhere
	AssignedAt time.Time `json:"assigned_at,omitzero"`

	State         string    `json:"state"`
	Reason        string    `json:"reason,omitzero"`
	StartedAt     time.Time `json:"started_at,omitzero"`
	ReportedAt    time.Time `json:"reported_at,omitzero"`
	Addresses     []string  `json:"addresses,omitzero"`
	Acceleration  string    `json:"acceleration,omitzero"` // kvm, tcg or none
	CPUModel      string    `json:"cpu_model,omitzero"`    // that the guest was started with, which may be another one than it would get now
	Simulated     bool      `json:"simulated,omitzero"`
	SpecRevision  uint64    `json:"spec_revision,omitzero"`  // VM revision that the running guest was started from
	Drift         []string  `json:"drift,omitzero"`          // what differs from the tables, and what happens about it
	Pending       []string  `json:"pending,omitzero"`        // edits of the VM that wait for the guest's next start, or for the guest
	Restarts      uint64    `json:"restarts,omitzero"`       // starts by the agent after the guest ended by itself
	RestartedTask string    `json:"restarted_task,omitzero"` // last restart task that was carried out
	Adopting      bool      `json:"adopting,omitzero"`       // the guest was another's, and its node has yet to mark it as ours
	AsAdopted     bool      `json:"as_adopted,omitzero"`     // the guest was adopted and runs as others started it, until its next start

	FormerVMs []string `json:"former_vms,omitzero" since:"2"` // keys from before a rename; its running domain may be named after one

	// 2: one socket and the nodes' shared CPU features by default; 0: an older or adopted VM
	HardwareVersion int `json:"hardware_version,omitzero" since:"2"`

	Guard    string          `json:"guard,omitzero"`     // what keeps it from running on at its owner once that is lost: lease, storage, or empty: nothing
	Holders  []StorageHolder `json:"holders,omitzero"`   // who its guest is to storage that can shut it out
	Recovery *Recovery       `json:"recovery,omitzero"`  // it lost its host and waits for another; nil: it did not
	LeftOpen []LeftOpen      `json:"left_open,omitzero"` // disks that its VM lost, and that its guest may still write to
	GivenUp  *GivenUp        `json:"given_up,omitzero"`  // its guest ended too often; nil: it did not
	Drill    *Drill          `json:"drill,omitzero"`     // the loss of its host is being rehearsed; nil: it is not
	Asked    *Asked          `json:"asked,omitzero"`     // last start or stop on its node while nobody led; nil: there was none
	Told     Told            `json:"told,omitzero"`      // how far its node has told of it: what was said before counts no more

	StoredSecrets map[string]uint64 `json:"stored_secrets,omitzero"` // versions of the values in secret stores that its node saw last, by reference

	Migration     *Migration `json:"migration,omitzero"`      // nil: it does not move
	MigrationNote string     `json:"migration_note,omitzero"` // why the last one was given up; empty once one succeeded

	SnapshotSlot time.Time  `json:"snapshot_slot,omitzero"` // last slot of the VM's schedule of snapshots that fired
	GuestCall    *GuestCall `json:"guest_call,omitzero"`    // last thing that somebody did through the guest's agent
}

// Asked is a start or a stop of a VM on its node that the cluster heard of later.
type Asked struct {
	At       time.Time `json:"at"`                // by the node's clock; later wishes have later times
	Revision uint64    `json:"revision,omitzero"` // of the VM since; 0: it had been changed elsewhere, and that counted
}

// Told is a place in the order of what a node says of an instance.
type Told struct {
	Gen   uint64 `json:"gen"`
	Epoch uint64 `json:"epoch"`
	Turn  uint64 `json:"turn"` // grows from word to word within the epoch
}

// LeftOpenMax is how many disks of an instance may be left open.
const LeftOpenMax = 4 * DisksMax

// LeftOpen is a volume that other nodes see and that was a disk of a VM. It is no other
// VM's before the guest is known to write there no more.
type LeftOpen struct {
	Volume string `json:"volume"` // its ID
	Since  uint64 `json:"since"`  // revision of the VM that did not have it any more
}

// KeepsDisks reports whether the guest of the instance may still write to what it left open.
func (i *Instance) KeepsDisks() bool {
	return i.Owner != "" || i.Recovery != nil && i.Recovery.Unfenced
}

// Validate implements Object.
func (i *Instance) Validate() error {
	var p problems
	checkOneOf(&p, "state", i.State, InstancePending, InstanceAssigned, InstanceStarting, InstanceRunning, InstancePaused, InstanceStopped, InstanceFailed)
	checkText(&p, "reason", i.Reason, TextLengthMax)
	if len(i.Addresses) > AddressesMax {
		p.add("addresses", "has %d", len(i.Addresses)).Allow("at most %d", AddressesMax)
	}
	if len(i.Drift) > AddressesMax {
		p.add("drift", "has %d", len(i.Drift)).Allow("at most %d", AddressesMax)
	}
	if len(i.Pending) > PendingMax {
		p.add("pending", "has %d", len(i.Pending)).Allow("at most %d", PendingMax)
	}
	if len(i.Holders) > StorageHoldersMax {
		p.add("holders", "has %d", len(i.Holders)).Allow("at most %d", StorageHoldersMax)
	}
	for _, h := range i.Holders {
		checkText(&p, "holders", h.Pool, NameLengthMax)
		checkText(&p, "holders", h.Name, NameLengthMax)
	}
	return p.err()
}

// Decision explains a placement.
type Decision struct {
	Node       string      `json:"node,omitzero"` // empty: none fits
	Strategy   string      `json:"strategy,omitzero"`
	Summary    string      `json:"summary"`             // one sentence for people
	Candidates []Candidate `json:"candidates,omitzero"` // best first, at most CandidatesMax
	Considered int         `json:"considered,omitzero"` // nodes looked at in all
	At         time.Time   `json:"at,omitzero"`
}

// Fitting lists the nodes that fit, best first; none when Node is empty.
func (d *Decision) Fitting() []string {
	if d.Node == "" {
		return nil
	}
	out := []string{d.Node}
	for _, c := range d.Candidates {
		if c.Fits && c.Node != d.Node {
			out = append(out, c.Node)
		}
	}
	return out
}

// CandidatesMax is how many candidates a decision keeps.
const CandidatesMax = 16

// Candidate is one node that placement looked at.
type Candidate struct {
	Node    string   `json:"node"`
	Fits    bool     `json:"fits"`
	Score   float64  `json:"score,omitzero"`   // 0 to 1; meaningless unless it fits
	Reasons []string `json:"reasons,omitzero"` // why not, or what made the score
}
