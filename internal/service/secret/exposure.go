package secret

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteExposure names the VMs that pass a protected secret on to their guests, when a change protects the secret or replaces its value.
// Someone with fewer permissions may have added the reference before the secret was protected.
func (p planner) noteExposure() {
	for _, key := range p.changedSecrets() {
		if !protected(p.After, key) {
			continue
		}
		_, name := api.SplitKey(key)
		for _, vm := range fsm.VMsWithSecret(p.After, key) {
			if p.caller.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed {
				p.Add(plannote.Warning("secret_exposed", "vm %s receives secret %s, so everyone who controls its guest can read it",
					service.ShortKey(&vm.Meta), api.WrittenSecret(name)).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
			}
		}
	}
}

// changedSecrets lists the secrets that the plan changes, or that gain a protecting object.
func (p planner) changedSecrets() (keys []string) {
	var tables []fsm.AnyTable
	for _, c := range p.Changes {
		kind, _ := api.LookupKind(c.Kind)
		if c.Kind == api.KindSecret {
			keys = append(keys, c.Key)
		} else if !kind.UserEdits && c.Kind != api.KindAPIKey || kind.Access&api.DevelopersWrite != 0 || len(c.After) == 0 {
			continue
		}
		if tables == nil {
			tables = fsm.Tables()
		}
		table := tables[slices.IndexFunc(tables, func(t fsm.AnyTable) bool { return t.Kind() == c.Kind })]
		if o := table.Object(p.After, c.Key); o != nil {
			for _, r := range table.References(o) {
				if r.Kind == api.KindSecret && !protected(p.Before, r.Key) {
					keys = append(keys, r.Key)
				}
			}
		}
	}
	return keys
}

func protected(view *fsm.View, key string) bool {
	for range fsm.SecretProtectors(view, key) {
		return true
	}
	return false
}

// noteTenantPaths names what a deleted tenant leaves in secret stores, which know it only by name.
func (p planner) noteTenantPaths() {
	for _, c := range p.Changes {
		if c.Kind != api.KindTenant || len(c.After) > 0 {
			continue
		}
		for store := range fsm.SecretStores.All(p.After) {
			p.Add(plannote.Warning("secret_exposed", "delete the values below %s/%s in secret store %s, or a new tenant with that name can "+
				"read them", store.MountPath(), store.PathOf(c.Key, ""), store.Name).On(c.Kind, c.Key))
		}
	}
}
