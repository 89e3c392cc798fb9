package secret

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

type unusedInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the secrets, or * for all; default: default"`
}

func listUnused(r service.Request, _ *unusedInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	all := r.Tenant() == authz.Any
	if !all && fsm.Tenants.Get(view, r.Tenant()) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, r.Tenant()).Do("[[see: %s]]", cmdline.New("tenant list"))
	}
	used := usedSecrets(view)
	unused := []*api.Secret{}
	for s := range fsm.Secrets.All(view) {
		key := api.Key(s.Tenant, s.Name)
		if (all || s.Tenant == r.Tenant()) && !used[key] && s.Rotation.IsZero() && r.Sees(api.KindSecret, key) {
			unused = append(unused, s)
		}
	}
	return r.Answer(unused)
}

// usedSecrets has the keys of the secrets that an object refers to, or that the restore of a VM would need.
func usedSecrets(view *fsm.View) map[string]bool {
	used := map[string]bool{}
	isSecret := func(r fsm.Reference) bool { return r.Kind == api.KindSecret }
	add := func(references []fsm.Reference) {
		for _, r := range references {
			if isSecret(r) {
				used[r.Key] = true
			}
		}
	}
	for _, table := range fsm.Tables() {
		if !slices.ContainsFunc(table.ReferenceFields(), isSecret) {
			continue
		}
		for key := range table.After(view, "") {
			add(table.References(table.Object(view, key)))
		}
	}
	for tenant, vms := range restorableVMs(view) {
		for _, vm := range vms {
			for _, r := range vm.SecretRefs() {
				used[api.Key(tenant, r.Secret)] = true
			}
		}
	}
	return used
}

// restorableVMs lists the definitions in the trash, snapshots and backups, by tenant.
func restorableVMs(view *fsm.View) map[string][]*api.VM {
	vms := map[string][]*api.VM{}
	add := func(tenant string, vm *api.VM) {
		if vm != nil {
			vms[tenant] = append(vms[tenant], vm)
		}
	}
	for item := range fsm.Trash.All(view) {
		add(item.Tenant, item.VM)
		for _, s := range item.Snapshots {
			add(item.Tenant, s.Definition)
		}
	}
	for s := range fsm.Snapshots.All(view) {
		add(s.Tenant, s.Definition)
	}
	for d := range fsm.BackupDefinitions.All(view) {
		add(d.VM.Tenant, &d.VM)
	}
	for f := range fsm.FormerCopies.All(view) {
		add(f.Definition.VM.Tenant, &f.Definition.VM)
	}
	return vms
}
