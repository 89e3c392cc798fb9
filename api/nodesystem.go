package api

import "time"

// Limits of a node's description and log.
const (
	SystemDevicesMax = 128
	NodeLogLinesMax  = 2000

	JournalLinesMax        = 500  // of one page
	JournalMessageBytesMax = 2048 // a longer message is cut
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

// JournalQuery selects a page of a host's systemd journal.
type JournalQuery struct {
	Source string `json:"source"`          // debvisor (agent and supervisor), libvirt or kernel
	Boot   string `json:"boot"`            // current or previous
	Before string `json:"before,omitzero"` // NodeJournal.Older of the newer page; empty: the newest lines
	Tail   int    `json:"tail"`            // maximum number of lines
}

// NodeJournal is a page of a host's systemd journal, oldest line first.
type NodeJournal struct {
	Node  string        `json:"node"`
	Lines []JournalLine `json:"lines"`
	Older string        `json:"older,omitzero"` // pass it as before to get the preceding page; empty: there is none
}

// JournalLine is one entry of a systemd journal.
type JournalLine struct {
	Time     time.Time `json:"time"`
	Program  string    `json:"program,omitzero"`
	Priority int       `json:"priority"` // as in syslog, from 0 (emergency) to 7 (debug)
	Message  string    `json:"message"`  // without control characters
}
