package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Safe encrypts keys with one that never leaves it. Calls block until there is an
// answer or ctx ends; their errors hold no key.
type Safe interface {
	Wrap(ctx context.Context, key []byte) (wrapped string, err error)
	Unwrap(ctx context.Context, wrapped string) (key []byte, err error)
}

// lockedFile is a sealFile on disk whose key only a safe opens.
type lockedFile struct {
	Wrapped string `json:"wrapped,omitzero"` // the file's key, as the safe has encrypted it
	Locked  []byte `json:"locked,omitzero"`  // the rest, encrypted with that key
}

// errLocked is the answer to whoever would change the seal keys meanwhile.
var errLocked = api.Errorf(api.CodeUnavailable, "this node's seal keys are locked, because Vault has not decrypted them").
	Do("check the seal block in the node's agent.hcl[[; see: %s]]", cmdline.New("integration status"))

// write stores the keys: in the open where no safe is named, else locked, or not
// at all. The caller holds mu.
func (k *sealKeys) write(next sealFile) error {
	if k.safe == nil {
		return k.dir.writeJSON(fileSeals, next)
	}
	if k.fileKey == nil {
		return errLocked
	}
	plain, err := json.Marshal(next)
	if err != nil {
		return fmt.Errorf("encode the seal keys: %w", err)
	}
	aead, err := chacha20poly1305.NewX(k.fileKey)
	if err != nil {
		return fmt.Errorf("lock the seal keys: %w", err)
	}
	nonce := make([]byte, aead.NonceSize())
	_, _ = rand.Read(nonce) // never fails: the program ends instead
	return k.dir.writeJSON(fileSeals, sealFile{lockedFile: lockedFile{Wrapped: k.wrapped, Locked: aead.Seal(nonce, nonce, plain, k.lockContext())}})
}

// lockContext binds a locked file to its cluster.
func (k *sealKeys) lockContext() []byte { return []byte(k.clusterID + "/" + fileSeals) }

// shut reports whether there are keys that the safe has not opened yet.
func (k *sealKeys) shut() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.locked.Wrapped != ""
}

// waits reports whether no key can be kept until the safe has answered.
func (k *sealKeys) waits() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.safe != nil && k.fileKey == nil
}

// unlock has the safe open the file, and locks it with another key, once after
// each start: so the safe's own key can be rotated, and keys that lay in the open
// do so no longer. With leave the file is in the open from then on.
func (k *sealKeys) unlock(ctx context.Context) error {
	k.mu.Lock()
	safe, locked, done := k.safe, k.locked, k.settled
	k.mu.Unlock()
	if safe == nil || done {
		return nil
	}
	if locked.Wrapped != "" {
		key, err := safe.Unwrap(ctx, locked.Wrapped)
		if err != nil {
			return err
		}
		if err := k.take(locked, key); err != nil {
			return err
		}
	}
	next := make([]byte, chacha20poly1305.KeySize)
	_, _ = rand.Read(next)
	wrapped := ""
	if !k.leave {
		var err error
		if wrapped, err = safe.Wrap(ctx, next); err != nil {
			return err
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.leave {
		k.safe = nil
	}
	k.fileKey, k.wrapped, k.settled = next, wrapped, true
	if len(k.file.Keys) == 0 && k.file.CA == nil {
		return nil
	}
	if err := k.write(k.file); err != nil {
		k.settled = false
		return err
	}
	return nil
}

// take takes in a locked file, whose key the safe has given.
func (k *sealKeys) take(locked lockedFile, key []byte) error {
	aead, err := chacha20poly1305.NewX(key)
	if err != nil || len(locked.Locked) < aead.NonceSize() {
		return errors.New("the key from the external key service does not match the locked seal keys")
	}
	n := aead.NonceSize()
	plain, err := aead.Open(nil, locked.Locked[:n], locked.Locked[n:], k.lockContext())
	if err != nil {
		return errors.New("cannot decrypt the locked seal keys")
	}
	var file sealFile
	if err := json.Unmarshal(plain, &file); err != nil {
		return errors.New("the locked seal keys cannot be read") // not what the decoder quotes
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.file, k.fileKey, k.wrapped, k.locked = file, key, locked.Wrapped, lockedFile{}
	return nil
}

// openSeals reports whether the seal keys are at hand, and tells once why not.
func (s *Server) openSeals(ctx context.Context) bool {
	err := s.seals.unlock(ctx)
	switch {
	case err != nil && !s.sealsTold && ctx.Err() == nil:
		s.logger.Warn("the external key service for the seal keys is not responding; retrying", "locked", s.seals.shut(), "error", err)
		s.sealsTold = true
	case err == nil && s.sealsTold:
		s.logger.Info("unlocked this node's seal keys")
		s.sealsTold = false
	}
	return !s.seals.shut()
}
