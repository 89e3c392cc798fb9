package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// KeyCreate is the body of api_key.create.
type KeyCreate struct {
	Name      string    `json:"name"`
	Hash      string    `json:"hash"`
	Owner     string    `json:"owner,omitzero"`
	Role      string    `json:"role"`
	Tenants   []string  `json:"tenants,omitzero"`
	Addresses []string  `json:"addresses,omitzero"`
	Expires   time.Time `json:"expires,omitzero"`
	Rate      int       `json:"rate,omitzero"`
	Into      string    `json:"into,omitzero"` // key of a secret
}

// CreateKey adds an API key.
var CreateKey = transition("api_key.create", APIKeys, createKey).forUsers()

func createKey(tx *Tx, in KeyCreate) (*api.APIKey, *api.Error) {
	k := api.APIKey{Meta: api.Meta{Name: in.Name}, Hash: in.Hash, Owner: in.Owner, Role: in.Role, Tenants: in.Tenants, Addresses: in.Addresses, Expires: in.Expires, Rate: in.Rate, By: tx.By}
	if k.Into = in.Into; k.Into != "" {
		k.Life = in.Expires.Sub(tx.Time).Round(time.Minute)
	}
	if owner := Users.Get(tx, k.Owner); owner != nil && len(k.Tenants) == 0 {
		k.Tenants = owner.Tenants // so that it counts against the quota of a tenant
	}
	if err := k.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindAPIKey, in.Name)
	}
	if APIKeys.Get(tx, in.Name) != nil {
		return nil, api.Errorf(api.CodeConflict, "exists already").On(api.KindAPIKey, in.Name).Do("choose another name")
	}
	if err := wantReach(tx, &k); err != nil {
		return nil, err.On(api.KindAPIKey, in.Name)
	}
	if k.Into != "" {
		tenant, _ := api.SplitKey(k.Into)
		if err := wantTenant(tx, tenant); err != nil {
			return nil, err.At("into").On(api.KindAPIKey, in.Name)
		}
		if _, at, stored := k.Outside(); stored && SecretStores.Get(tx, at.Store) == nil {
			return nil, missing("into", api.KindSecretStore, at.Store).On(api.KindAPIKey, in.Name)
		}
		if other := first(APIKeys.By(tx, "into", k.Into)); other != nil {
			return nil, api.Errorf(api.CodeConflict, "%s holds API key %s already", k.Into, other.Name).At("into").On(api.KindAPIKey, in.Name).
				Do("name another secret, or delete that key first: debvisor key delete %s", other.Name).Naming(api.KindAPIKey, other.Name)
		}
	}
	if err := wantOwner(tx, &k); err != nil {
		return nil, err.On(api.KindAPIKey, in.Name)
	}
	if APIKeys.Len(tx) >= api.APIKeysMax {
		return nil, api.Errorf(api.CodeLimit, "%d keys exist", api.APIKeysMax).On(api.KindAPIKey, in.Name)
	}
	return APIKeys.put(tx, k), nil
}

// wantOwner refuses a key for somebody who is not there or disabled, who has
// too many, or with whom it has no tenant in common.
func wantOwner(tx *Tx, k *api.APIKey) *api.Error {
	if k.Owner == "" {
		return nil
	}
	owner := Users.Get(tx, k.Owner)
	switch {
	case owner == nil:
		return missing("owner", api.KindUser, k.Owner)
	case owner.Disabled:
		return api.Errorf(api.CodeConflict, "%s is disabled", k.Owner).At("owner").
			Do("enable it first: %s", cmdline.New("user set %s --disabled=false", k.Owner))
	}
	if _, ok := CommonTenants(k.Tenants, owner.Tenants); !ok {
		return api.Invalid("tenants", "has none of those of %s", k.Owner).Allow("some of %v, or nothing: all of them", owner.Tenants)
	}
	if len(slices.Collect(APIKeys.By(tx, "owner", k.Owner))) >= api.KeysPerOwnerMax {
		return api.Errorf(api.CodeLimit, "%s has %d keys", k.Owner, api.KeysPerOwnerMax).At("owner").Allow("at most %d", api.KeysPerOwnerMax).Do("revoke those that are not used any more")
	}
	return nil
}

// CommonTenants are the tenants of both lists, each of which stands for all
// where it is empty. ok is false where there are none: an empty result is all.
func CommonTenants(a, b []string) (both []string, ok bool) {
	switch {
	case len(a) == 0:
		return b, true
	case len(b) == 0:
		return a, true
	}
	for _, t := range a {
		if slices.Contains(b, t) {
			both = append(both, t)
		}
	}
	return both, len(both) > 0
}

// touchKeys gives the keys of a user or service account a new revision: what
// was allowed before is asked about again.
func touchKeys(tx *Tx, owner string) {
	for _, k := range slices.Collect(APIKeys.By(tx, "owner", owner)) {
		APIKeys.put(tx, *k)
	}
}

// dropKeys deletes the keys of a user or service account.
func dropKeys(tx *Tx, owner string) {
	for _, k := range slices.Collect(APIKeys.By(tx, "owner", owner)) {
		dropKey(tx, k.Name)
	}
}

// KeysUsed is the body of api_key.use: keys that a node let somebody in with.
type KeysUsed struct {
	Node string       `json:"node"`
	Uses []api.KeyUse `json:"uses"`
}

// UseKeys keeps when and from where keys were used last. What is older than what
// is known, and keys that are gone, are passed over.
var UseKeys = effect("api_key.use", func(tx *Tx, in KeysUsed) *api.Error {
	if Nodes.Get(tx, in.Node) == nil {
		return missing("node", api.KindNode, in.Node)
	}
	if n := len(in.Uses); n > api.KeyUsesMax {
		return api.Invalid("uses", "has %d", n).Allow("at most %d", api.KeyUsesMax)
	}
	for _, u := range in.Uses {
		if u.At.After(tx.Time) {
			u.At = tx.Time // the node's clock is ahead
		}
		u.Meta = api.Meta{Name: u.Name}
		if err := u.Validate(); err != nil {
			return api.AsError(err).OnMissing(api.KindAPIKey, u.Name)
		}
		if have := KeyUses.Get(tx, u.Name); APIKeys.Get(tx, u.Name) != nil && (have == nil || have.At.Before(u.At)) {
			KeyUses.put(tx, u)
		}
	}
	return nil
}).forAgents().asDigest()

// KeyRotate is the body of api_key.rotate.
type KeyRotate struct {
	Name    string    `json:"name"`
	Hash    string    `json:"hash"`             // of the new secret
	Expires time.Time `json:"expires,omitzero"` // of the key from now on; zero: never
	Overlap int64     `json:"overlap,omitzero"` // nanoseconds in which the old secret still works; 0: not at all

	Revision uint64 `json:"revision,omitzero"` // that is rotated; 0: any
}

// RotateKey gives an API key a new secret. The one before works on for the
// overlap, as long as the key had to live at most; one still older ends now.
var RotateKey = transition("api_key.rotate", APIKeys, func(tx *Tx, in KeyRotate) (*api.APIKey, *api.Error) {
	if k := APIKeys.Get(tx, in.Name); k != nil && k.Into != "" {
		return nil, api.Errorf(api.CodeConflict, "is put into the secret %s", k.Into).On(api.KindAPIKey, in.Name).Do("repeat it: the key was made anew meanwhile")
	}
	return rotateKey(tx, in)
}).forUsers()

// KeyDeliver is the body of api_key.deliver.
type KeyDeliver struct {
	Rotate KeyRotate   `json:"rotate"`
	Value  SecretStore `json:"value"` // the new key, sealed
}

// DeliverKey gives an API key a new secret and puts the key into the secret of
// the cluster that it names, both or neither.
var DeliverKey = transition("api_key.deliver", APIKeys, func(tx *Tx, in KeyDeliver) (*api.APIKey, *api.Error) {
	if k := APIKeys.Get(tx, in.Rotate.Name); k != nil && k.Into != api.Key(in.Value.Tenant, in.Value.Name) {
		return nil, api.Errorf(api.CodeConflict, "is not put into %s", api.Key(in.Value.Tenant, in.Value.Name)).On(api.KindAPIKey, in.Rotate.Name)
	}
	k, err := rotateKey(tx, in.Rotate)
	if err != nil {
		return nil, err
	}
	if _, err := replaceSecret(tx, in.Value); err != nil {
		return nil, err
	}
	delivered := *k
	delivered.Delivered = tx.Time
	return APIKeys.put(tx, delivered), nil
}).forUsers()

func rotateKey(tx *Tx, in KeyRotate) (*api.APIKey, *api.Error) {
	have := APIKeys.Get(tx, in.Name)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, in.Name)
	}
	if in.Revision != 0 && in.Revision != have.Modified {
		return nil, APIKeys.base.conflict(in.Name, have.Modified, in.Revision)
	}
	if in.Hash == have.Hash || first(APIKeys.By(tx, "hash", in.Hash)) != nil {
		return nil, api.Errorf(api.CodeConflict, "has this secret already").On(api.KindAPIKey, in.Name)
	}
	return rotated(tx, *have, in)
}

// rotated gives a key, as it is or is about to be, another secret.
func rotated(tx *Tx, k api.APIKey, in KeyRotate) (*api.APIKey, *api.Error) {
	if err := checkKeyOverlap(in.Name, in.Overlap); err != nil {
		return nil, err
	}
	if !in.Expires.IsZero() && !in.Expires.After(tx.Time) {
		return nil, api.Invalid("expires", "has passed").On(api.KindAPIKey, in.Name)
	}
	if after := (api.APIKey{Expires: in.Expires}); k.Admin() && !after.Outlasts(&k) && !otherAdmin(tx, &k) {
		return nil, lastAdmin(in.Name)
	}
	k.PreviousHash, k.PreviousExpires = "", time.Time{}
	if until := tx.Time.Add(time.Duration(in.Overlap)); in.Overlap > 0 {
		if !k.Expires.IsZero() && k.Expires.Before(until) {
			until = k.Expires
		}
		k.PreviousHash, k.PreviousExpires = k.Hash, until
	}
	k.Hash, k.Expires = in.Hash, in.Expires
	if tx.ClusterVersion() > VersionMin {
		k.Rotated = tx.Time
	}
	if err := k.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindAPIKey, in.Name)
	}
	return APIKeys.put(tx, k), nil
}

// KeyChange is the body of api_key.change. What is nil, or an empty role, stays as
// it is.
type KeyChange struct {
	Name      string    `json:"name"`
	Role      string    `json:"role,omitzero"`
	Tenants   *[]string `json:"tenants,omitzero"`
	Addresses *[]string `json:"addresses,omitzero"`
	Rate      *int      `json:"rate,omitzero"`

	Revision uint64 `json:"revision,omitzero"` // that is changed; 0: any
}

// ChangeKey changes what an API key may do, and from where. Its secret stays. The
// last one that opens everything stays one.
var ChangeKey = transition("api_key.change", APIKeys, func(tx *Tx, in KeyChange) (*api.APIKey, *api.Error) {
	have := APIKeys.Get(tx, in.Name)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, in.Name)
	}
	if in.Revision != 0 && in.Revision != have.Modified {
		return nil, APIKeys.base.conflict(in.Name, have.Modified, in.Revision)
	}
	k := in.Of(have)
	owner := Users.Get(tx, k.Owner)
	if owner != nil && len(k.Tenants) == 0 {
		k.Tenants = owner.Tenants // of now: it does not follow its owner elsewhere
	}
	if err := k.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindAPIKey, in.Name)
	}
	if err := wantReach(tx, &k); err != nil {
		return nil, err.On(api.KindAPIKey, in.Name)
	}
	if owner != nil {
		if _, ok := CommonTenants(k.Tenants, owner.Tenants); !ok {
			return nil, api.Invalid("tenants", "has none of those of %s", k.Owner).Allow("some of %v, or nothing: all of them", owner.Tenants).On(api.KindAPIKey, in.Name)
		}
	}
	if have.Admin() && !k.Admin() && !otherAdmin(tx, have) {
		return nil, lastAdmin(in.Name)
	}
	return APIKeys.put(tx, k), nil
}).forUsers()

// Of is the key after the change.
func (in *KeyChange) Of(have *api.APIKey) api.APIKey {
	k := *have
	if in.Role != "" {
		k.Role = in.Role
	}
	if in.Tenants != nil {
		k.Tenants = *in.Tenants
	}
	if in.Addresses != nil {
		k.Addresses = *in.Addresses
	}
	if in.Rate != nil {
		k.Rate = *in.Rate
	}
	return k
}

// wantReach refuses a role or tenants that are not there.
func wantReach(tx *Tx, k *api.APIKey) *api.Error {
	if err := wantRole(tx, "role", k.Role, k.Tenants); err != nil {
		return err
	}
	for _, t := range k.Tenants {
		if err := wantTenant(tx, t); err != nil {
			return err.At("tenants")
		}
	}
	return nil
}

func checkKeyOverlap(key string, overlap int64) *api.Error {
	if overlap < 0 || overlap > int64(api.KeyOverlap) {
		return api.Invalid("overlap", "is %v", time.Duration(overlap)).Allow("0 to %v", api.KeyOverlap).On(api.KindAPIKey, key)
	}
	return nil
}

// Named is the body of deletions that are no compare-and-set.
type Named struct {
	Name string `json:"name"`
}

// KeyDelete is the body of api_key.delete.
type KeyDelete struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision,omitzero"` // that is deleted; 0: any
}

// DeleteKey revokes an API key. The last one that opens everything stays.
var DeleteKey = effect("api_key.delete", func(tx *Tx, in KeyDelete) *api.Error {
	key := APIKeys.Get(tx, in.Name)
	if key == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, in.Name)
	}
	if in.Revision != 0 && in.Revision != key.Modified {
		return APIKeys.base.conflict(in.Name, key.Modified, in.Revision)
	}
	if key.Admin() && !otherAdmin(tx, key) {
		return lastAdmin(in.Name)
	}
	dropKey(tx, in.Name)
	return nil
}).forUsers()

// otherAdmin reports whether a key that opens everything can be done without: it has
// ended, or another one lasts as long. So nothing that is done to keys brings the time
// nearer when none is left.
func otherAdmin(tx *Tx, k *api.APIKey) bool {
	if !k.Expires.IsZero() && !k.Expires.After(tx.Time) {
		return true
	}
	for other := range APIKeys.All(tx) {
		if other.Name != k.Name && other.Admin() && other.Outlasts(k) {
			return true
		}
	}
	return false
}

func lastAdmin(name string) *api.Error {
	return api.Errorf(api.CodeConflict, "is the last admin key, or no other one lasts as long").On(api.KindAPIKey, name).
		Do("create another one first: debvisor key create NAME --role admin --no-owner --forever")
}

func dropKey(tx *Tx, name string) {
	APIKeys.delete(tx, name)
	KeyUses.delete(tx, name)
	dropOwn(tx, KeyPrincipal(name))
}

// TokenCreate is the body of join_token.create.
type TokenCreate struct {
	Name    string    `json:"name"`
	Hash    string    `json:"hash"`
	Expires time.Time `json:"expires"`
	Witness bool      `json:"witness,omitzero"`
}

// CreateToken adds a join token.
var CreateToken = transition("join_token.create", JoinTokens, func(tx *Tx, in TokenCreate) (*api.JoinToken, *api.Error) {
	t := api.JoinToken{Meta: api.Meta{Name: in.Name}, Hash: in.Hash, Expires: in.Expires, Witness: in.Witness, By: tx.By}
	if err := t.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindToken, in.Name)
	}
	if left := in.Expires.Sub(tx.Time); left <= 0 || left > 24*time.Hour {
		return nil, api.Invalid("expires", "is %v away", left.Round(time.Second)).Allow("up to 24h").On(api.KindToken, in.Name)
	}
	if JoinTokens.Get(tx, in.Name) != nil {
		return nil, api.Errorf(api.CodeConflict, "exists already").On(api.KindToken, in.Name)
	}
	trimTokens(tx)
	if JoinTokens.Len(tx) >= api.JoinTokensMax {
		return nil, api.Errorf(api.CodeLimit, "%d join tokens are open", api.JoinTokensMax).Do("delete some, or wait until they expire")
	}
	return JoinTokens.put(tx, t), nil
}).forUsers()

// DeleteToken withdraws a join token.
var DeleteToken = effect("join_token.delete", func(tx *Tx, in Named) *api.Error {
	if JoinTokens.Get(tx, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindToken, in.Name)
	}
	JoinTokens.delete(tx, in.Name)
	return nil
}).forUsers()

// TokensTrim is the body of join_token.trim.
type TokensTrim struct{}

// TrimTokens deletes join tokens that have expired.
var TrimTokens = effect("join_token.trim", func(tx *Tx, _ TokensTrim) *api.Error {
	trimTokens(tx)
	return nil
})

func trimTokens(tx *Tx) {
	var old []string
	for t := range JoinTokens.All(tx) {
		if !tx.Time.Before(t.Expires) {
			old = append(old, t.Name)
		}
	}
	for _, name := range old {
		JoinTokens.delete(tx, name)
	}
}
