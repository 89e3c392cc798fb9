package api

import "time"

// Limits of a node's description and log.
const (
	SystemDevicesMax = 128
	NodeLogLinesMax  = 2000
)

// NodeSystem describes a node's host. It is read when it is requested, and not stored.
type NodeSystem struct {
	Node     string       `json:"node"`
	OS       string       `json:"os,omitzero"` // e.g. Debian GNU/Linux 13 (trixie)
	Kernel   string       `json:"kernel,omitzero"`
	CPUModel string       `json:"cpu_model,omitzero"`
	BootedAt time.Time    `json:"booted_at,omitzero"`
	Load     []float64    `json:"load,omitzero"` // load averages over 1, 5 and 15 minutes
	Disks    []SystemDisk `json:"disks,omitzero"`
	NICs     []SystemNIC  `json:"nics,omitzero"` // without the interfaces of VMs
}

// SystemDisk is a block device of a host.
type SystemDisk struct {
	Name       string `json:"name"`
	Model      string `json:"model,omitzero"`
	SizeBytes  int64  `json:"size_bytes"`
	Rotational bool   `json:"rotational,omitzero"`
}

// SystemNIC is a network interface of a host.
type SystemNIC struct {
	Name      string   `json:"name"`
	MAC       string   `json:"mac,omitzero"`
	Up        bool     `json:"up,omitzero"`
	MTU       int      `json:"mtu,omitzero"`
	SpeedMbps int      `json:"speed_mbps,omitzero"`
	Master    string   `json:"master,omitzero"` // the bridge or bond that it belongs to
	Addresses []string `json:"addresses,omitzero"`
}

// NodeLog holds the latest lines that a node's agent has logged since it started, oldest first.
type NodeLog struct {
	Node  string   `json:"node"`
	Lines []string `json:"lines"`
}
