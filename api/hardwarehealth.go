package api

import "time"

// Types of a HardwareComponent.
const (
	ComponentDisk      = "disk"
	ComponentMD        = "md"
	ComponentZFS       = "zfs"
	ComponentMultipath = "multipath"
	ComponentBond      = "bond"
)

// HardwareHealth is the last check of a node's disks, arrays and bonds. It is not stored.
type HardwareHealth struct {
	Node       string              `json:"node"`
	ObservedAt time.Time           `json:"observed_at,omitzero"`
	Components []HardwareComponent `json:"components"` // worst first
}

// HardwareComponent is a physical disk, or a device that makes disks or links redundant.
type HardwareComponent struct {
	Type   string `json:"type"`   // disk, md, zfs, multipath or bond
	Name   string `json:"name"`   // e.g. sda, md0 or bond0
	State  string `json:"state"`  // ok, failing or unknown
	Detail string `json:"detail"` // the finding, or why the state is unknown

	Model      string `json:"model,omitzero"`      // of a disk
	Serial     string `json:"serial,omitzero"`     // of a disk
	Rebuilding bool   `json:"rebuilding,omitzero"` // the array is restoring its redundancy
	Offline    bool   `json:"offline,omitzero"`    // the array, multipath device or bond has stopped working

	System  bool     `json:"system,omitzero"`  // the root file system, the data directory or the node's address depends on it
	Pools   []string `json:"pools,omitzero"`   // storage pools that depend on it
	Stores  []string `json:"stores,omitzero"`  // backup stores that depend on it
	Bridges []string `json:"bridges,omitzero"` // bridges that depend on it
	VMs     []string `json:"vms,omitzero"`     // VMs that depend on it and that the caller may read, as tenant/name
}
