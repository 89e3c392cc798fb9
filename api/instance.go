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

// Instance is the runtime state of a VM: the node that owns it, and the status that this node reports. It is keyed by the VM's
// ID and is read-only. The leader sets Owner, Gen, Decision and SnapshotSlot, the caller sets GuestCall, and the owning node
// sets the rest.
type Instance struct {
	Meta                 // Name is the VM's ID
	VM         string    `json:"vm"`                   // key of the VM, tenant/name
	Gen        uint64    `json:"gen,omitzero"`         // grows with every assignment; a fencing token
	Owner      string    `json:"owner,omitzero"`       // name of the node that may run it
	OwnerEpoch uint64    `json:"owner_epoch,omitzero"` // the owner's epoch at assignment
	Decision   *Decision `json:"decision,omitzero"`    // explanation of the placement, or of why it failed
	AssignedAt time.Time `json:"assigned_at,omitzero"`

	State        string    `json:"state"`
	Reason       string    `json:"reason,omitzero"`
	StartedAt    time.Time `json:"started_at,omitzero"`
	ReportedAt   time.Time `json:"reported_at,omitzero"`
	Addresses    []string  `json:"addresses,omitzero"`
	Acceleration string    `json:"acceleration,omitzero"` // kvm, xen, tcg or none
	CPUModel     string    `json:"cpu_model,omitzero"`    // CPU model that the VM was started with; its next start may use another
	Simulated    bool      `json:"simulated,omitzero"`
	SpecRevision uint64    `json:"spec_revision,omitzero"` // VM revision that the running guest was started from
	// differences between the libvirt domain and the VM's definition, and how they are handled
	Drift         []string `json:"drift,omitzero"`
	Pending       []string `json:"pending,omitzero"`        // changes that wait for a restart, or for the guest to accept them
	Restarts      uint64   `json:"restarts,omitzero"`       // automatic restarts after the VM stopped unexpectedly
	RestartedTask string   `json:"restarted_task,omitzero"` // last restart task that was completed
	Adopting      bool     `json:"adopting,omitzero"`       // the domain is being adopted
	// the VM was adopted and keeps its original libvirt definition until its next start
	AsAdopted bool `json:"as_adopted,omitzero"`

	FormerVMs []string `json:"former_vms,omitzero" since:"2"` // keys from before a rename; its running domain may be named after one

	// hardware version at the VM's first placement, which applies unless the VM sets one: 2 to 4; 0: an older or adopted VM
	HardwareVersion int `json:"hardware_version,omitzero" since:"2"`
	// device addresses, serial numbers and other hardware that the VM keeps on every node
	Hardware *GuestHardware `json:"hardware,omitzero" since:"4"`

	Devices []DeviceClaim `json:"devices,omitzero" since:"2"` // passthrough devices that are reserved for the VM on its node

	Dedicated   *DedicatedClaim  `json:"dedicated,omitzero" since:"3"`    // host CPUs and huge pages that are reserved for the VM
	AddressBits int              `json:"address_bits,omitzero" since:"3"` // physical address width of the running guest; 0: the default
	Shutdown    *ShutdownOptions `json:"shutdown,omitzero" since:"3"`     // for the guest of a deleted VM whose volumes are kept or restored

	MachineType string   `json:"machine_type,omitzero" since:"5"` // QEMU machine type of the running guest, e.g. pc-q35-7.2
	CPUFeatures []string `json:"cpu_features,omitzero" since:"5"` // optional features that the running guest has besides its CPU model

	// an NFS server has dropped the guest's locks, so its disks fail until the VM is restarted
	LocksLost  bool `json:"locks_lost,omitzero" since:"6"`
	DiskLocked bool `json:"disk_locked,omitzero" since:"6"` // its start waits, because another host or program holds one of its disks

	Pause    *Pause `json:"pause,omitzero" since:"2"`    // set while a user has paused the VM
	Resuming bool   `json:"resuming,omitzero" since:"2"` // a user has resumed the VM, and its node still reports it as paused
	Sleeping bool   `json:"sleeping,omitzero" since:"4"` // the VM is paused because its guest has suspended itself to RAM

	Guard    string          `json:"guard,omitzero"`     // fencing method that protects the VM: lease, storage, or empty for none
	Holders  []StorageHolder `json:"holders,omitzero"`   // identities of the VM on storage that supports fencing
	Recovery *Recovery       `json:"recovery,omitzero"`  // set while the VM waits for a new node after a host failure
	LeftOpen []LeftOpen      `json:"left_open,omitzero"` // detached disks that the guest may still write to
	GivenUp  *GivenUp        `json:"given_up,omitzero"`  // set when the VM has exhausted its restart policy
	Drill    *Drill          `json:"drill,omitzero"`     // set during a failover drill
	Asked    *Asked          `json:"asked,omitzero"`     // last local start or stop while the cluster had no leader
	Told     Told            `json:"told,omitzero"`      // position of the node's latest report; older reports are rejected

	Recovered *Recovery `json:"recovered,omitzero" since:"4"` // the host failure that led to the VM's last placement

	StoredSecrets map[string]uint64 `json:"stored_secrets,omitzero"` // versions of external secrets that the node last saw, by reference

	Migration     *Migration `json:"migration,omitzero"`      // set during a migration
	MigrationNote string     `json:"migration_note,omitzero"` // why the last migration was aborted; cleared by a successful one

	Balanced *AutomaticMove `json:"balanced,omitzero" since:"4"` // last migration that automatic balancing started

	SnapshotSlot time.Time  `json:"snapshot_slot,omitzero"` // last slot of the VM's schedule of snapshots that fired
	GuestCall    *GuestCall `json:"guest_call,omitzero"`    // last guest agent call
}

// Pause is a user's request to keep a running VM paused. It ends with a resume, or when the guest stops.
type Pause struct {
	By string    `json:"by,omitzero"`
	At time.Time `json:"at"`
}

// Asked is a start or stop that was requested on the VM's node while the cluster had no leader, and reported later.
type Asked struct {
	At       time.Time `json:"at"`                // time of the request, by the node's clock
	Revision uint64    `json:"revision,omitzero"` // resulting revision of the VM; 0: a change on another node took precedence
}

// Told orders a node's reports about an instance.
type Told struct {
	Gen   uint64 `json:"gen"`
	Epoch uint64 `json:"epoch"`
	Turn  uint64 `json:"turn"` // increases with each report within the epoch
}

// LeftOpenMax is how many disks of an instance may be left open.
const LeftOpenMax = 4 * DisksMax

// LeftOpen is a shared volume that was detached from a VM. It cannot be attached to another VM until the guest has released it.
type LeftOpen struct {
	Volume string `json:"volume"` // its ID
	Since  uint64 `json:"since"`  // first revision of the VM without this disk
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
	Summary    string      `json:"summary"`             // one-sentence summary
	Candidates []Candidate `json:"candidates,omitzero"` // best first, at most CandidatesMax
	Considered int         `json:"considered,omitzero"` // number of nodes that were considered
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

// Candidate is a node that placement considered.
type Candidate struct {
	Node    string   `json:"node"`
	Fits    bool     `json:"fits"`
	Score   float64  `json:"score,omitzero"`   // 0 to 1; meaningless unless it fits
	Reasons []string `json:"reasons,omitzero"` // reasons for the rejection or the score
}
