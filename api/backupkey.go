package api

import (
	"crypto/hmac"
	"crypto/sha256"
)

// BackupKeyBytes is the length of every key of a backup store.
const BackupKeyBytes = 32

// BackupScopeCluster takes the place of a tenant for backups of the cluster's own state. No tenant can have this name.
const BackupScopeCluster = "_cluster"

// BackupKeyring holds the keys of a backup store, or those of one tenant in it.
type BackupKeyring struct {
	// Naming keys the hash that names blocks. It never changes, so that deduplication survives a rotation.
	Naming []byte `json:"naming"`
	// Data has one key for each generation, beginning with generation 1. New data is encrypted under the last one.
	Data [][]byte `json:"data"`
}

// For derives a tenant's keys from those of the store: HMAC-SHA-256 of "debvisor backup tenant " and the tenant's name.
func (k BackupKeyring) For(tenant string) BackupKeyring {
	derive := func(key []byte) []byte {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte("debvisor backup tenant " + tenant))
		return mac.Sum(nil)
	}
	out := BackupKeyring{Naming: derive(k.Naming)}
	for _, key := range k.Data {
		out.Data = append(out.Data, derive(key))
	}
	return out
}
