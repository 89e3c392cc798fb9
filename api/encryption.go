package api

import "slices"

// States of encryption at rest.
const (
	EncryptionVerified = "encrypted" // the node has found dm-crypt or ZFS encryption on every path to a disk
	EncryptionDeclared = "declared"  // an administrator has declared the shared pool encrypted
	EncryptionUnknown  = "unknown"
	EncryptionPlain    = "plain"
	EncryptionNoSwap   = "none"
)

// NodeEncryption says which of a node's own storage is encrypted at rest. Guest memory, TPM state and keys are stored there.
type NodeEncryption struct {
	DataDirectory string `json:"data_directory,omitzero"` // encrypted, plain or unknown
	Libvirt       string `json:"libvirt,omitzero"`        // of /var/lib/libvirt: encrypted, plain or unknown
	Swap          string `json:"swap,omitzero"`           // encrypted, plain, unknown or none

	Passphrase []string `json:"passphrase,omitzero"` // devices and ZFS datasets that may need a typed passphrase after a reboot
}

// VMEncryption says whether all data that the nodes and pools hold of a VM is encrypted at rest. It is not stored.
type VMEncryption struct {
	State string           `json:"state"` // the weakest state of its parts: encrypted, declared, unknown or plain
	Parts []EncryptionPart `json:"parts"`
}

// EncryptionPart is one location of a VM's data.
type EncryptionPart struct {
	Name  string `json:"name"`          // e.g. disk root, standby or swap
	Pool  string `json:"pool,omitzero"` // empty: it is in the node's own storage
	Node  string `json:"node,omitzero"` // empty: the pool is shared, or no node is chosen yet
	State string `json:"state"`         // encrypted, declared, unknown or plain
}

// WeakestEncryption combines the states of several locations. No state at all, or an empty one, is unknown.
func WeakestEncryption(states ...string) string {
	known := []string{EncryptionVerified, EncryptionDeclared, EncryptionNoSwap}
	switch {
	case slices.Contains(states, EncryptionPlain):
		return EncryptionPlain
	case len(states) == 0 || slices.ContainsFunc(states, func(s string) bool { return !slices.Contains(known, s) }):
		return EncryptionUnknown
	case slices.Contains(states, EncryptionDeclared):
		return EncryptionDeclared
	}
	return EncryptionVerified
}

// Encryption is the state of the pool on a node, given that node's pools. No node can see the disks of a shared pool.
func (o *Pool) Encryption(reported ...PoolStatus) string {
	if o.DeclaredEncrypted {
		return EncryptionDeclared
	}
	for _, status := range reported {
		if status.Pool == o.Name && !o.SeenByAll() {
			return WeakestEncryption(status.Encryption)
		}
	}
	return EncryptionUnknown
}
