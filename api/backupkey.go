package api

import (
	"crypto/hmac"
	"crypto/sha256"
	"slices"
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

// IsRecoveryRecipient reports whether a text has the form of a public recovery key.
func IsRecoveryRecipient(text string) bool { return recoveryRecipient().MatchString(text) }

// KeysNotIn returns those of the public keys that others lacks.
func KeysNotIn(keys, others []string) (rest []string) {
	for _, key := range keys {
		if !slices.Contains(others, key) {
			rest = append(rest, key)
		}
	}
	return rest
}

// RetireKeys returns a list of retired keys with more at its end, and without the current ones.
func RetireKeys(retired, more, current []string) []string {
	all := slices.Clone(retired)
	for _, key := range more[max(0, len(more)-2*RetiredKeysMax):] {
		if IsRecoveryRecipient(key) && !slices.Contains(all, key) {
			all = append(all, key)
		}
	}
	all = KeysNotIn(all, current)
	return all[max(0, len(all)-RetiredKeysMax):]
}

// OutdatedKeys lists the recovery keys of this definition that the stored one has retired.
func (s *BackupStore) OutdatedKeys(stored *BackupStore) []string {
	return KeysNotIn(s.RecoveryKeys, KeysNotIn(s.RecoveryKeys, stored.RetiredKeys))
}

// KeepKeys completes a definition that is to replace the stored one. If it names no recovery key, or a retired one, its author
// did not know the current keys, so they stay.
func (s *BackupStore) KeepKeys(stored *BackupStore) {
	if len(s.RecoveryKeys) == 0 || len(s.OutdatedKeys(stored)) > 0 {
		added := KeysNotIn(s.RecoveryKeys, slices.Concat(stored.RetiredKeys, stored.RecoveryKeys))
		s.RecoveryKeys = slices.Concat(stored.RecoveryKeys, added)
	}
	s.RetiredKeys = RetireKeys(stored.RetiredKeys, s.RetiredKeys, nil)
}
