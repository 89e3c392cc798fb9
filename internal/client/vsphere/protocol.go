// Package vsphere calls debvisor-vsphere, the program that talks to vCenter and ESXi, with net/rpc over its standard input and output.
// See docs/adr/0062-vsphere-is-read-by-a-separate-program.md.
package vsphere

import "time"

const (
	// Service is the name under which the program serves its methods.
	Service = "VSphere"
	// Protocol increases with every change of these messages.
	Protocol = 1
	// Snapshot is the name of the snapshot that a rehearsal takes.
	Snapshot = "debvisor-rehearsal"
)

// Login says how to reach vCenter or ESXi.
type Login struct {
	Protocol       int
	Server         string // HOST, HOST:PORT or an https URL
	User, Password string
	CAFile         string // empty: the system's CAs
	Thumbprint     string // SHA-256 or SHA-1 of the server's certificate, instead of a CA
}

// Inventory has the paths of all VMs by their references, and the names that a mapping can use.
type Inventory struct {
	Paths                map[string]string
	Networks, Datastores []string
}

// VM is a VM in vSphere.
type VM struct {
	Ref         string `json:"-"`  // valid on one server
	ID          string `json:"id"` // instance UUID
	Name        string `json:"name"`
	Path        string `json:"path"`
	Running     bool   `json:"running"`
	Template    bool   `json:"template,omitzero"`
	CPUs        int    `json:"cpus"`
	MemoryBytes int64  `json:"memory_bytes"`
	Disks       []Disk `json:"disks"`
	NICs        []NIC  `json:"nics"`
	HasSnapshot bool   `json:"rehearsal_snapshot,omitzero"` // one named Snapshot

	VMX       string     `json:"-"` // its settings, for the reader of .vmx files
	Mark      Mark       `json:"-"`
	Obstacles []Obstacle `json:"-"`
	Warnings  []string   `json:"-"`
}

// Disk is a virtual disk.
type Disk struct {
	Device    string `json:"device"` // e.g. scsi0:1
	Datastore string `json:"datastore"`
	SizeBytes int64  `json:"size_bytes"`
	File      string `json:"-"` // in VM.VMX
	ExportKey string `json:"-"` // by which an export knows it, e.g. ParaVirtualSCSIController0:1
}

// NIC is a network adapter.
type NIC struct {
	Network   string   `json:"network"`
	MAC       string   `json:"mac"`
	Addresses []string `json:"addresses,omitzero"` // as VMware Tools report them
}

// Step is something that a move does in vSphere.
type Step int

// The steps that an Obstacle can prevent.
const (
	StepExport Step = iota
	StepShutdown
	StepSnapshot
)

// Obstacle prevents a step.
type Obstacle struct {
	Step           Step
	Reason, Remedy string
}

// Mark identifies the data of a stopped VM.
type Mark struct {
	Content string    // digest of the content IDs of its disks
	Started time.Time // of the last power-on event that vSphere still has
}

// ChangedSince reports whether the VM has run, or its disks differ. An event that has expired is no change.
func (m Mark) ChangedSince(earlier Mark) bool {
	return m.Content != earlier.Content || m.Started.After(earlier.Started)
}

// Export names a disk to download.
type Export struct {
	VM         string // reference
	Key        string // Disk.ExportKey
	OfSnapshot bool
}

// Chunk is the next part of a download. It is empty while vSphere sends nothing.
type Chunk struct {
	Bytes []byte
	End   bool
}

// None is the argument or result of a call that has none.
type None bool
