package fsm

import "github.com/debvisor/debvisor/api"

// SecretStore is the body of secret.store. The value is in it as ciphertext
// only.
type SecretStore struct {
	Tenant      string            `json:"tenant"`
	Name        string            `json:"name"`
	Description string            `json:"description,omitzero"`
	Labels      map[string]string `json:"labels,omitzero"`
	SizeBytes   int64             `json:"size_bytes"` // of the value
	Revision    uint64            `json:"revision,omitzero"`
	New         bool              `json:"new,omitzero"`   // it must not exist
	Known       bool              `json:"known,omitzero"` // it must exist
	Ciphertext  []byte            `json:"ciphertext"`
	DataKey     []byte            `json:"data_key"`
	KeyID       string            `json:"key_id"`

	Generated bool `json:"generated,omitzero" since:"6"`
}

// StoreSecret gives a secret a value, sealed before. Without a revision
// whatever is there gets one.
var StoreSecret = transition("secret.store", Secrets, storeSecret).forUsers()

// storeSecret refuses a secret that holds an API key, whose readers would be locked out until the key's next rotation.
func storeSecret(tx *Tx, in SecretStore) (*api.Secret, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	if k := first(APIKeys.By(tx, "into", key)); k != nil && tx.ClusterVersion() >= Version7 {
		return nil, api.Errorf(api.CodeConflict, "holds API key %s", k.Name).On(api.KindSecret, key).Naming(api.KindAPIKey, k.Name).
			Do("to replace its value, run: debvisor key rotate %s", k.Name)
	}
	return replaceSecret(tx, in)
}

func replaceSecret(tx *Tx, in SecretStore) (*api.Secret, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	have := Secrets.Get(tx, key)
	s := api.Secret{Meta: api.Meta{Tenant: in.Tenant, Name: in.Name, Labels: in.Labels}, Description: in.Description, SizeBytes: in.SizeBytes, Version: 1, By: tx.By}
	s.Generated = in.Generated
	switch {
	case have != nil && in.New:
		return nil, api.Errorf(api.CodeConflict, "exists already").On(api.KindSecret, key).Do("give it another value with: debvisor secret put %s", api.WrittenSecret(in.Name))
	case have == nil && in.Known:
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecret, key)
	case in.Revision != 0 && (have == nil || have.Modified != in.Revision):
		return nil, api.Errorf(api.CodeConflict, "was changed meanwhile").On(api.KindSecret, key).Do("look at it again, then repeat")
	case have != nil:
		s.Version = have.Version + 1
		keepRotation(tx, have, &s)
		if in.Labels == nil {
			s.Labels = have.Labels
		}
		if in.Description == "" {
			s.Description = have.Description
		}
	default:
		if err := roomForSecret(tx, in.Tenant); err != nil {
			return nil, err
		}
	}
	if err := api.ValidateAt(&s, tx.ClusterVersion()); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindSecret, key)
	}
	sealed := api.SealedSecret{Meta: api.Meta{Name: key}, Ciphertext: in.Ciphertext, DataKey: in.DataKey, KeyID: in.KeyID, Version: s.Version}
	if err := sealed.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindSecret, key)
	}
	if have != nil {
		keepFormerValue(tx, have)
	}
	SealedSecrets.put(tx, sealed)
	if have != nil {
		if err := followSecret(tx, in.Tenant, in.Name, s.Version, ""); err != nil {
			return nil, err
		}
	}
	return Secrets.put(tx, s), nil
}

// SecretDescription is the body of secret.describe.
type SecretDescription struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name"`
	api.SecretMetadata
}

// DescribeSecret replaces the description and labels of a secret. It fires no hook.
var DescribeSecret = transition("secret.describe", Secrets, describeSecret).forUsers().from(4)

func describeSecret(tx *Tx, in SecretDescription) (*api.Secret, *api.Error) {
	key := api.Key(in.Tenant, in.Name)
	have := Secrets.Get(tx, key)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecret, key)
	}
	if in.Modified != 0 && in.Modified != have.Modified {
		return nil, Secrets.base.conflict(key, have.Modified, in.Modified)
	}
	s := *have
	s.Description = in.Description
	s.Labels = in.Labels
	s.ValueModified = have.ValueRevision()
	if err := s.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindSecret, key)
	}
	return Secrets.put(tx, s), nil
}

// lacksSecret reports whether a key names a cluster secret that does not exist.
func lacksSecret(r Reader, key string) bool {
	return !api.IsExternalSecret(key) && Secrets.Get(r, key) == nil
}

// roomForSecret refuses one more secret where there are enough, or no tenant.
func roomForSecret(tx *Tx, tenant string) *api.Error {
	if err := wantTenant(tx, tenant); err != nil {
		return err
	}
	if n := Secrets.Len(tx); n >= api.SecretsMax {
		return api.Errorf(api.CodeLimit, "%d secrets exist", n).Allow("at most %d", api.SecretsMax)
	}
	count := 0
	for range Secrets.Prefix(tx, tenant+"/") {
		count++
	}
	if count >= api.SecretsTenantMax {
		return api.Errorf(api.CodeLimit, "tenant %s has %d secrets", tenant, count).Allow("at most %d", api.SecretsTenantMax).Do("delete what nobody needs")
	}
	return nil
}

// SecretDrop is the body of secret.drop.
type SecretDrop struct {
	Tenant   string `json:"tenant"`
	Name     string `json:"name"`
	Revision uint64 `json:"revision,omitzero"` // 0: whatever is there
}

// DropSecret deletes a secret. Its value becomes a former one.
var DropSecret = effect("secret.drop", func(tx *Tx, in SecretDrop) *api.Error {
	key := api.Key(in.Tenant, in.Name)
	have := Secrets.Get(tx, key)
	if have == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecret, key)
	}
	if in.Revision != 0 && have.Modified != in.Revision {
		return api.Errorf(api.CodeConflict, "was changed meanwhile").On(api.KindSecret, key).Do("look at it again, then repeat")
	}
	if err := checkUnused(tx, api.KindSecret, key); err != nil {
		return err.On(api.KindSecret, key)
	}
	keepFormerValue(tx, have)
	Secrets.delete(tx, key)
	SealedSecrets.delete(tx, key)
	dropOwner(tx, api.KindSecret, key)
	return nil
}).forUsers()

// SecretReseal is the body of secret.reseal.
type SecretReseal struct {
	Key        string `json:"key"`     // of the secret
	Version    uint64 `json:"version"` // of the value that was sealed again
	From       string `json:"from"`    // ID of the key that sealed it before
	Ciphertext []byte `json:"ciphertext"`
	DataKey    []byte `json:"data_key"`
	KeyID      string `json:"key_id"`
}

// ResealSecret puts the same value under another key. A value that was put
// meanwhile stays.
var ResealSecret = effect("secret.reseal", func(tx *Tx, in SecretReseal) *api.Error {
	have := SealedSecrets.Get(tx, in.Key)
	if have == nil || have.Version != in.Version || have.KeyID != in.From {
		return api.Errorf(api.CodeConflict, "was changed meanwhile").On(api.KindSecret, in.Key)
	}
	s := *have
	s.Ciphertext, s.DataKey, s.KeyID = in.Ciphertext, in.DataKey, in.KeyID
	if err := s.Validate(); err != nil {
		return api.AsError(err).OnMissing(api.KindSecret, in.Key)
	}
	SealedSecrets.put(tx, s)
	return nil
})

// secretsOf are the keys of the secrets of the cluster that a VM refers to.
func secretsOf(v *api.VM) []string {
	var out []string
	for _, r := range v.SecretRefs() {
		if _, stored := api.AsStoredSecret(r.Secret); !stored {
			out = append(out, api.Key(v.Tenant, r.Secret))
		}
	}
	return out
}

// wantSecrets refuses a VM that begins to refer to a secret that is not there.
func wantSecrets(tx Reader, vm *api.VM) *api.Error {
	for _, r := range vm.SecretRefs() {
		at, stored := api.AsStoredSecret(r.Secret)
		if stored && SecretStores.Get(tx, at.Store) == nil {
			return api.Errorf(api.CodeInvalid, "refers to the secret store %s, which does not exist", at.Store).At(r.Field).
				Do("see debvisor secret-store list, or declare it: secret_store %q", at.Store)
		}
		if !stored && Secrets.Get(tx, api.Key(vm.Tenant, r.Secret)) == nil {
			return api.Errorf(api.CodeInvalid, "refers to the secret %s, which does not exist", api.WrittenSecret(r.Secret)).At(r.Field).
				Do("make it first: debvisor secret put %s", api.WrittenSecret(r.Secret))
		}
	}
	return nil
}
