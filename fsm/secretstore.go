package fsm

import "github.com/debvisor/debvisor/api"

// checkSecretStore is the rule of secret stores: what nodes prove themselves
// with exists, and a store that a VM refers to stays.
func checkSecretStore(tx *Tx, before, after *api.SecretStore) *api.Error {
	if after == nil {
		if vm := first(VMs.By(tx, "secret_store", before.Name)); vm != nil {
			return api.Errorf(api.CodeConflict, "is used by vm %s/%s", vm.Tenant, vm.Name).Do("take the secret out of the VM first").
				Naming(api.KindVM, keyOf(&vm.Meta))
		}
		for k := range APIKeys.Ordered(tx, "into") {
			if _, at, stored := k.Outside(); stored && at.Store == before.Name {
				return api.Errorf(api.CodeConflict, "holds API key %s, which is put there by itself", k.Name).
					Do("delete the key first: debvisor key delete %s", k.Name).
					Naming(api.KindAPIKey, k.Name)
			}
		}
		return checkStoreUnused(tx, before.Name)
	}
	if err := api.CheckName("name", after.Name); err != nil && before == nil && tx.ClusterVersion() > VersionMin {
		return err // cluster version 1 accepts any name
	}
	if before == nil && SecretStores.Len(tx) >= api.SecretStoresMax {
		return api.Errorf(api.CodeLimit, "%d secret stores exist", api.SecretStoresMax).Allow("at most %d", api.SecretStoresMax)
	}
	if key := after.Auth.Credential(); key != "" && Secrets.Get(tx, key) == nil {
		return api.Invalid("auth.secret", "is %s, which does not exist", key).Do("put what nodes prove themselves with first: debvisor secret put %s", api.WrittenSecret(after.Auth.Secret))
	}
	return nil
}

// storesOf are the stores outside of the cluster that a VM refers to.
func storesOf(v *api.VM) []string {
	var out []string
	for _, r := range v.SecretRefs() {
		if at, stored := api.AsStoredSecret(r.Secret); stored {
			out = append(out, at.Store)
		}
	}
	return out
}
