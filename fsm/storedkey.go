package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// This file is how a key gets a new secret that is put into a store outside of the
// cluster. Nothing can change both at once, so the new secret works before it is
// there, and the former one for days after: whatever the store holds, it works.

// KeyRenew is the body of api_key.renew.
type KeyRenew struct {
	Name     string `json:"name"`
	Overlap  int64  `json:"overlap,omitzero"`  // nanoseconds in which the old secret still works; 0: not at all
	Revision uint64 `json:"revision,omitzero"` // that is meant; 0: any
}

// RenewKey has the leader give a key a new secret before its time.
var RenewKey = transition("api_key.renew", APIKeys, func(tx *Tx, in KeyRenew) (*api.APIKey, *api.Error) {
	k, err := outsideKey(tx, in.Name, in.Revision)
	if err != nil {
		return nil, err
	}
	if err := checkKeyOverlap(in.Name, in.Overlap); err != nil {
		return nil, err
	}
	k.Wanted, k.Overlap = true, time.Duration(in.Overlap)
	return APIKeys.put(tx, k), nil
}).forUsers()

// KeyStage is the body of api_key.stage.
type KeyStage struct {
	Name     string `json:"name"`
	Hash     string `json:"hash"` // of the new secret
	Revision uint64 `json:"revision"`
}

// StageKey makes a further secret work, which is then put into the store. Another
// one that was on its way works no more.
var StageKey = transition("api_key.stage", APIKeys, func(tx *Tx, in KeyStage) (*api.APIKey, *api.Error) {
	k, err := outsideKey(tx, in.Name, in.Revision)
	if err != nil {
		return nil, err
	}
	if len(in.Hash) != len(k.Hash) {
		return nil, api.Invalid("hash", "has %d characters", len(in.Hash)).Allow("%d hexadecimal digits", len(k.Hash)).On(api.KindAPIKey, in.Name)
	}
	if first(APIKeys.By(tx, "hash", in.Hash)) != nil {
		return nil, api.Errorf(api.CodeConflict, "has this secret already").On(api.KindAPIKey, in.Name)
	}
	k.NextHash = in.Hash
	return APIKeys.put(tx, k), nil
})

// SettleKey notes that the store holds the secret that was on its way there: it is
// the key's from then on, and the former one works on for the overlap.
var SettleKey = transition("api_key.settle", APIKeys, func(tx *Tx, in KeyRotate) (*api.APIKey, *api.Error) {
	k, err := outsideKey(tx, in.Name, in.Revision)
	if err != nil {
		return nil, err
	}
	if in.Hash == "" || k.NextHash != in.Hash {
		return nil, api.Errorf(api.CodeConflict, "has no such secret on its way").On(api.KindAPIKey, in.Name)
	}
	k.NextHash, k.Wanted, k.Overlap, k.Delivered = "", false, 0, tx.Time
	return rotated(tx, k, in)
})

// outsideKey is a key that is put into a store outside of the cluster.
func outsideKey(tx *Tx, name string, revision uint64) (api.APIKey, *api.Error) {
	have := APIKeys.Get(tx, name)
	if have == nil {
		return api.APIKey{}, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, name)
	}
	if revision != 0 && revision != have.Modified {
		return api.APIKey{}, APIKeys.base.conflict(name, have.Modified, revision)
	}
	if _, _, stored := have.Outside(); !stored {
		return api.APIKey{}, api.Errorf(api.CodeConflict, "is put into no store outside of the cluster").On(api.KindAPIKey, name)
	}
	return *have, nil
}
