package api

import (
	"slices"
	"time"
)

// Tasks on the disks of a host. Their arguments are HostDiskArgs.
const (
	TaskSetUpPool = "node.setup_pool"
	TaskWipeDisk  = "node.wipe_disk"
)

var (
	setUpPoolVerb = TaskVerb{Name: TaskSetUpPool, Text: "the pool setup", Kind: KindNode, At: TaskAtNode, Since: 6, Deadline: time.Hour,
		Args: (*HostDiskArgs)(nil)}
	wipeDiskVerb = TaskVerb{Name: TaskWipeDisk, Text: "the wipe", Kind: KindNode, At: TaskAtNode, Since: 6, Args: (*HostDiskArgs)(nil)}
)

// Uses of a HostDisk.
const (
	DiskUseSystem  = "system"
	DiskUsePool    = "pool"
	DiskUseForeign = "foreign"
	DiskUseBlank   = "blank"
)

// Limits of the disks of a host.
const (
	PoolDisksMax        = 2 // a mirror
	HostSerialLengthMax = 128
)

// NodeDisks lists the whole disks of a host. It is read when it is requested, and not stored.
type NodeDisks struct {
	Node    string     `json:"node"`
	Disks   []HostDisk `json:"disks"`
	Drivers []string   `json:"drivers"` // of the pools that can be set up on the disks; empty without host_commands
}

// HostDisk is a whole disk of a host, and its use.
type HostDisk struct {
	Name       string `json:"name"`
	Model      string `json:"model,omitzero"`
	SizeBytes  int64  `json:"size_bytes"`
	Rotational bool   `json:"rotational,omitzero"`

	Serial   string   `json:"serial,omitzero"`   // serial number, or else the WWN
	Use      string   `json:"use,omitzero"`      // system, pool, foreign or blank
	Reason   string   `json:"reason,omitzero"`   // why it is not blank
	Pools    []string `json:"pools,omitzero"`    // pools that use it and that the caller may read
	Wipeable bool     `json:"wipeable,omitzero"` // it has data that nothing uses
}

// PoolSetup asks for the storage of a pool on blank disks of a node.
type PoolSetup struct {
	Pool    string   `json:"pool"`            // it is created if it does not exist, and otherwise gets this node
	Serials []string `json:"serials"`         // serial numbers of one disk, or of two for a mirror
	Driver  string   `json:"driver,omitzero"` // of a new pool: lvm-thin (default) or zfs
}

// Validate checks what needs no state.
func (s *PoolSetup) Validate() error {
	var p problems
	p.addErr(CheckName("pool", s.Pool))
	checkOneOf(&p, "driver", s.Driver, "", PoolLVMThin, PoolZFS)
	checkSerials(&p, "serials", s.Serials)
	return p.err()
}

// DiskWipe asks for the wipe of a disk.
type DiskWipe struct {
	Serial string `json:"serial"` // serial number of the disk
}

// Validate checks what needs no state.
func (w *DiskWipe) Validate() error {
	var p problems
	checkSerials(&p, "serial", []string{w.Serial})
	return p.err()
}

func checkSerials(p *problems, field string, serials []string) {
	switch {
	case len(serials) == 0 || slices.Contains(serials, ""):
		_ = p.add(field, "is missing").Allow("the serial number of a disk")
	case len(serials) > PoolDisksMax:
		_ = p.add(field, "has %d disks", len(serials)).Allow("one disk, or two for a mirror")
	case len(serials) == PoolDisksMax && serials[0] == serials[1]:
		_ = p.add(field, "names one disk twice")
	default:
		for _, serial := range serials {
			checkText(p, field, serial, HostSerialLengthMax)
		}
	}
}

// HostDiskArgs are the arguments of TaskSetUpPool and TaskWipeDisk.
type HostDiskArgs struct {
	Node    string   `json:"node"`
	Pool    string   `json:"pool,omitzero"`
	Serials []string `json:"serials"`
}

// Validate checks what needs no state.
func (a *HostDiskArgs) Validate() error {
	var p problems
	checkSerials(&p, "serials", a.Serials)
	return p.err()
}
