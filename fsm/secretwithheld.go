package fsm

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// WithheldSecrets has the references of VMs that nobody with the permissions of the secret's protectors has added: the secret
// became protected later, or the reference came with a copy of the VM. A row is named VM_ID/SECRET, and lasts as long as the reference.
var WithheldSecrets = table[mark]("withheld_secret", since[mark](Version7))

// WithholdsSecret reports whether the guest of a VM must not get a secret that the VM refers to.
func WithholdsSecret(view *View, vm *api.VM, secret string) bool {
	return WithheldSecrets.Get(view, api.Key(vm.ID, secret)) != nil && IsProtectedSecret(view, api.Key(vm.Tenant, secret))
}

// WithheldReference returns the VM and the secret of a row of WithheldSecrets.
func WithheldReference(r Reader, key string) (vm *api.VM, secret string) {
	id, secret := api.SplitKey(key)
	return first(VMs.By(r, IndexObjectID, id)), secret
}

// followProtectedSecrets runs after every accepted entry.
func followProtectedSecrets(tx *Tx, cmd *anyCommand) *api.Error {
	if tx.ClusterVersion() < Version7 {
		return nil
	}
	var gained []string
	var changed []*api.VM
	var former map[string]*api.VM // by ID, which a rename keeps
	for _, c := range tx.changes {
		gained = append(gained, newlyProtected(tx, c)...)
		before, after := sides[api.VM](c)
		if before != nil && len(before.SecretRefs()) > 0 {
			if former == nil {
				former = map[string]*api.VM{}
			}
			former[before.ID] = before
			changed = append(changed, before)
		}
		if after != nil && len(after.SecretRefs()) > 0 {
			changed = append(changed, after)
		}
	}
	isNew := func(vm *api.VM, secret string) bool {
		return vm.Modified == tx.Index && (former[vm.ID] == nil || !refersTo(former[vm.ID], secret))
	}
	for _, vm := range changed {
		followReferences(tx, vm.ID, cmd.op, isNew)
	}
	for _, key := range gained {
		tenant, _ := api.SplitKey(key)
		for _, vm := range slices.Collect(VMs.Prefix(tx, tenant+"/")) {
			withhold(tx, vm, func(secret string) bool { return !isNew(vm, secret) && sameSecret(tx, api.Key(tenant, secret), key) })
		}
	}
	return nil
}

// followReferences forgets the references that a VM has lost. Only a user who writes a reference grants it. Whoever restores a VM,
// rolls it back or fails it over may not know what it refers to.
func followReferences(tx *Tx, vmID, op string, isNew func(*api.VM, string) bool) {
	vm := first(VMs.By(tx, IndexObjectID, vmID))
	for _, row := range slices.Collect(WithheldSecrets.Prefix(tx, vmID+"/")) {
		if _, secret := api.SplitKey(row.Name); vm == nil || !refersTo(vm, secret) {
			WithheldSecrets.delete(tx, row.Name)
		}
	}
	written := (op == api.KindVM+".put" || op == opApply) && PrincipalID(tx, tx.By) != ""
	if vm != nil && !written {
		withhold(tx, vm, func(secret string) bool { return isNew(vm, secret) && protectedInApply(tx, api.Key(vm.Tenant, secret)) })
	}
}

// withholdUncheckedSecrets covers the references from before cluster version 7, which every developer could add.
func withholdUncheckedSecrets(tx *Tx) {
	for _, vm := range slices.Collect(VMs.All(tx)) {
		withhold(tx, vm, func(secret string) bool { return protectedInApply(tx, api.Key(vm.Tenant, secret)) })
	}
}

func withhold(tx *Tx, vm *api.VM, matches func(secret string) bool) {
	for _, ref := range vm.SecretRefs() {
		if name := api.Key(vm.ID, ref.Secret); WithheldSecrets.Get(tx, name) == nil && matches(ref.Secret) {
			WithheldSecrets.put(tx, mark{api.Meta{Name: name}})
		}
	}
}

// newlyProtected lists the secrets that the object of a change begins to protect.
func newlyProtected(tx *Tx, c change) (keys []string) {
	t := tx.b.registry.byKind[c.kind].untyped()
	for _, ref := range t.references {
		if c.after == nil || !protects(t, ref) {
			continue
		}
		for _, key := range ref.keys(c.after.object()) {
			if c.before == nil || !slices.Contains(ref.keys(c.before.object()), key) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

func sameSecret(r Reader, a, b string) bool {
	begins := func(prefix string) bool { return strings.HasPrefix(b, prefix) }
	return a == b || api.IsExternalSecret(a) && slices.ContainsFunc(externalPaths(r, a), begins)
}

func refersTo(vm *api.VM, secret string) bool {
	return slices.ContainsFunc(vm.SecretRefs(), func(r api.SecretRef) bool { return r.Secret == secret })
}
