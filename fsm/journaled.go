package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/debvisor/debvisor/api"
)

// Journaled is a row as the journal keeps it. What could be tried out or opened
// once a key leaks, hashes of passwords and secrets and what is sealed, stands there as
// its own hash: that it changed can be seen, and nothing else, however long the
// journal is kept and whoever is given it.
func Journaled(kind string, row json.RawMessage) json.RawMessage {
	switch kind {
	case Credentials.Kind():
		return masked(row, func(c *api.Credential) { c.Password = veil(c.Password) })
	case Sessions.Kind():
		return masked(row, func(s *api.Session) { s.Hash = veil(s.Hash) })
	case APIKeys.Kind():
		return masked(row, func(k *api.APIKey) {
			k.Hash, k.PreviousHash, k.NextHash = veil(k.Hash), veil(k.PreviousHash), veil(k.NextHash)
		})
	case Factors.Kind():
		return masked(row, func(f *api.Factor) {
			f.Secret = []byte(veil(string(f.Secret)))
			for i := range f.Codes {
				f.Codes[i] = veil(f.Codes[i])
			}
		})
	case JoinTokens.Kind():
		return masked(row, func(t *api.JoinToken) { t.Hash = veil(t.Hash) })
	case SealedSecrets.Kind():
		return masked(row, func(s *api.SealedSecret) {
			s.Ciphertext, s.DataKey = []byte(veil(string(s.Ciphertext))), []byte(veil(string(s.DataKey)))
		})
	case Preferences.Kind(): // nobody else's business, and no part of what the cluster did
		return masked(row, func(p *api.Preferences) { p.Document = json.RawMessage(`"` + veil(string(p.Document)) + `"`) })
	case "job_target": // output may hold what masking missed
		return masked(row, func(t *api.JobTarget) { t.Tail = []byte(veil(string(t.Tail))) })
	case Seals.Kind():
		return masked(row, func(s *api.Seal) { s.Ciphertext = []byte(veil(string(s.Ciphertext))) })
	}
	return row
}

// journaled is Journaled for the active version. In version 1, the hash chain includes MFA enrollments as they are stored.
func (tx *Tx) journaled(kind string, r anyRow) json.RawMessage {
	if kind == Factors.Kind() && tx.ClusterVersion() == VersionMin {
		return r.head().json
	}
	return Journaled(kind, r.head().json)
}

// veil is a hash of a secret's hash.
func veil(text string) string {
	if text == "" {
		return ""
	}
	sum := sha256.Sum256([]byte("debvisor journal\x00" + text))
	return hex.EncodeToString(sum[:])
}

func masked[T any](row json.RawMessage, mask func(*T)) json.RawMessage {
	var v T
	if err := json.Unmarshal(row, &v); err != nil {
		panic("a row cannot be read: " + err.Error()) // Apply made it
	}
	mask(&v)
	out, err := json.Marshal(&v)
	if err != nil {
		panic("encode a row: " + err.Error())
	}
	return out
}
