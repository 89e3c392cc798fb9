package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// ImportedSecret is the description of the secrets that an import created up to release 1.1.0. In cluster version 4 only, such a
// secret is deleted with its last VM or backup.
const ImportedSecret = "OVF property of an imported VM" // #nosec G101 -- a description

func followImportedSecrets(tx *Tx) {
	if tx.ClusterVersion() != versionImportedSecrets {
		return
	}
	for _, c := range tx.changes {
		if before, after := sides[api.VM](c); before != nil && after == nil {
			dropImportedSecrets(tx, before)
		}
		if before, after := sides[api.TrashItem](c); before != nil && before.VM != nil && after == nil {
			dropImportedSecrets(tx, before.VM)
		}
		if before, after := sides[api.BackupDefinition](c); before != nil && after == nil {
			dropImportedSecrets(tx, &before.VM)
		}
	}
}

func dropImportedSecrets(tx *Tx, vm *api.VM) {
	for _, key := range secretsOf(vm) {
		secret := Secrets.Get(tx, key)
		if secret == nil || secret.Description != ImportedSecret {
			continue
		}
		if checkUnused(tx, api.KindSecret, key) == nil && !restoreNeedsSecret(tx, secret) {
			Secrets.delete(tx, key)
			SealedSecrets.delete(tx, key)
		}
	}
}

// restoreNeedsSecret looks at the trash, snapshots and backups. A backup's own copy of a secret is read only when its store is attached.
func restoreNeedsSecret(tx *Tx, secret *api.Secret) bool {
	uses := func(vm *api.VM) bool {
		return vm != nil && slices.ContainsFunc(vm.SecretRefs(), func(r api.SecretRef) bool { return r.Secret == secret.Name })
	}
	for item := range Trash.Prefix(tx, secret.Tenant+"/") {
		if uses(item.VM) || slices.ContainsFunc(item.Snapshots, func(s api.Snapshot) bool { return uses(s.Definition) }) {
			return true
		}
	}
	for s := range Snapshots.Prefix(tx, secret.Tenant+"/") {
		if uses(s.Definition) {
			return true
		}
	}
	for d := range BackupDefinitions.All(tx) {
		if d.VM.Tenant == secret.Tenant && uses(&d.VM) {
			return true
		}
	}
	return false
}
