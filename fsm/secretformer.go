package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// formerValues is the prefix of replaced and deleted values in SealedSecrets. No tenant can have a secret with it.
const formerValues = "_former/"

// FormerValueKey is the key in SealedSecrets that the value of a secret gets when it is replaced or deleted.
func FormerValueKey(s *api.Secret) string {
	return fmt.Sprintf("%s%s/%d-%d", formerValues, keyOf(&s.Meta), s.Created, s.Version)
}

// SealedFor is the key that the ciphertext of a row of SealedSecrets is bound to. A former value stays bound to its secret.
func SealedFor(key string) string {
	if rest, former := strings.CutPrefix(key, formerValues); former {
		return path.Dir(rest)
	}
	return key
}

// FormerValues yields the replaced and deleted values of all secrets.
func FormerValues(r Reader) iter.Seq[*api.SealedSecret] { return SealedSecrets.Prefix(r, formerValues) }

func formerValuesOf(r Reader, tenant string) []*api.SealedSecret {
	return slices.Collect(SealedSecrets.Prefix(r, formerValues+tenant+"/"))
}

// KeepsFormerValues reports whether a secret's value can be brought back after it is replaced.
func KeepsFormerValues(r Reader) bool {
	config := settings(r)
	return r.ClusterVersion() >= Version7 && config.TrashFor() > 0
}

// keepFormerValue keeps the present value of a secret for as long as the trash keeps a VM.
func keepFormerValue(tx *Tx, s *api.Secret) {
	present := SealedSecrets.Get(tx, keyOf(&s.Meta))
	if !KeepsFormerValues(tx) || tx.purging || present == nil {
		return
	}
	if all := formerValuesOf(tx, s.Tenant); len(all) >= api.FormerValuesMax {
		SealedSecrets.delete(tx, mostExpendable(all).Name)
	}
	config := settings(tx)
	former := *present
	former.Meta = api.Meta{Name: FormerValueKey(s)}
	former.Protected = protectedInApply(tx, keyOf(&s.Meta))
	former.Expires = tx.Time.Add(config.TrashFor())
	SealedSecrets.put(tx, former)
}

// mostExpendable is the oldest value of the secret that has the most, so that frequent rotations do not push out other secrets.
func mostExpendable(values []*api.SealedSecret) *api.SealedSecret {
	count := map[string]int{}
	for _, v := range values {
		count[SealedFor(v.Name)]++
	}
	return slices.MinFunc(values, func(a, b *api.SealedSecret) int {
		return cmp.Or(cmp.Compare(count[SealedFor(b.Name)], count[SealedFor(a.Name)]), cmp.Compare(a.Created, b.Created))
	})
}

// SecretRevert is the body of secret.revert.
type SecretRevert struct {
	Former   api.Secret `json:"former"`            // as it was with the value
	Revision uint64     `json:"revision,omitzero"` // of the present secret; 0: there is none
}

// RevertSecret stores a former value as a new version, with the description and labels that it had.
var RevertSecret = transition("secret.revert", Secrets, revertSecret).forUsers().from(Version7)

func revertSecret(tx *Tx, in SecretRevert) (*api.Secret, *api.Error) {
	was := in.Former
	sealed := SealedSecrets.Get(tx, FormerValueKey(&was))
	if sealed == nil {
		return nil, api.Errorf(api.CodeNotFound, "version %d of its value is not kept", was.Version).On(api.KindSecret, keyOf(&was.Meta))
	}
	stored, err := storeSecret(tx, SecretStore{Tenant: was.Tenant, Name: was.Name, Description: was.Description, Labels: was.Labels,
		SizeBytes: was.SizeBytes, Generated: was.Generated, Revision: in.Revision, New: in.Revision == 0,
		Ciphertext: sealed.Ciphertext, DataKey: sealed.DataKey, KeyID: sealed.KeyID})
	if err != nil {
		return nil, err
	}
	s := *stored
	s.Description, s.Labels = was.Description, was.Labels // storeSecret keeps the present ones in place of empty ones
	return Secrets.put(tx, s), nil
}

// SecretExpiry is the body of secret.expire.
type SecretExpiry struct {
	Values []string `json:"values"` // keys in SealedSecrets
}

// ExpireSecrets deletes former values whose time is over.
var ExpireSecrets = effect("secret.expire", func(tx *Tx, in SecretExpiry) *api.Error {
	if len(in.Values) > OperationsMax {
		return api.Errorf(api.CodeLimit, "%d values", len(in.Values)).Allow("at most %d at once", OperationsMax)
	}
	for _, key := range in.Values {
		if v := SealedSecrets.Get(tx, key); v != nil && strings.HasPrefix(key, formerValues) && !v.Expires.After(tx.Time) {
			SealedSecrets.delete(tx, key)
		}
	}
	return nil
}).from(Version7)
