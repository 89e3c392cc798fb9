package api

import (
	"time"
)

// The parts of a VM's firmware state.
const (
	FirmwareVariables = "uefi"
	FirmwareTPM       = "tpm"
)

// FirmwareState is what a guest has stored outside its disks. The TPM state has the keys of the guest's disk encryption.
type FirmwareState struct {
	UEFI []byte `json:"uefi,omitzero"` // UEFI variables, as OVMF stores them
	TPM  []byte `json:"tpm,omitzero"`  // permanent state of the TPM, as swtpm stores it
}

// FirmwareChunksMax limits a compressed part to this many sealed values of SecretValueMax bytes, which fit into one log entry.
const FirmwareChunksMax = 5

// FirmwareCopy describes the cluster's encrypted copy of a VM's UEFI variables and TPM state.
type FirmwareCopy struct {
	Meta // Name is TENANT/ID of the VM

	// the node whose files are at least as new as the copy; any other node replaces its files before it uses them
	Node  string                  `json:"node,omitzero"`
	Parts map[string]FirmwarePart `json:"parts,omitzero"`
	Error string                  `json:"error,omitzero"` // why the copy lacks the node's latest changes
	// the cluster state went back in time, so any node may have newer files
	Rewound bool `json:"rewound,omitzero"`
	// set if those files may be lost, so that a backup may have the newest state: required or optional
	Backups string `json:"backups,omitzero" since:"5"`
}

// Values of FirmwareCopy.Backups.
const (
	FirmwareBackupsRequired = "required" // the VM waits for all stores
	FirmwareBackupsOptional = "optional" // it uses a backup only if that can be read
)

// FirmwarePart is one part of a FirmwareCopy.
type FirmwarePart struct {
	Chunks  int       `json:"chunks"`
	Version uint64    `json:"version"` // of each of its sealed values
	SavedAt time.Time `json:"saved_at"`
}

// Validate implements Object. Only Apply writes the kind.
func (*FirmwareCopy) Validate() error { return nil }
