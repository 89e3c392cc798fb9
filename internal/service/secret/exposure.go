package secret

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/secret/lib/secretvalue"
)

const withheldAdvice = "Remove the secret from the VM's settings. If its guest may have it, an administrator can add it again."

// noteWithheld names the VMs that stop getting a secret.
func (p planner) noteWithheld() {
	p.HideWithRevisions(func(c api.Change) bool {
		return c.Kind == fsm.WithheldSecrets.Kind() || c.Kind == fsm.FormerTenants.Kind()
	})
	for _, c := range p.Changes {
		if c.Kind != fsm.WithheldSecrets.Kind() || len(c.After) == 0 {
			continue
		}
		vm, secret := fsm.WithheldReference(p.After, c.Key)
		if p.caller.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed {
			p.Add(plannote.Warning("secret_withheld", "vm %s does not get the protected secret %s, but its guest may know a value that "+
				"it got before", service.ShortKey(&vm.Meta), api.WrittenSecret(secret)).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
		}
	}
}

// judgeWithheld fails each VM that refers to a secret which its guest does not get.
func judgeWithheld(r *service.Report) {
	for row := range fsm.WithheldSecrets.All(r.View) {
		vm, secret := fsm.WithheldReference(r.View, row.Name)
		if fsm.WithholdsSecret(r.View, vm, secret) {
			c := r.Check(&vm.Meta, api.EventSecretUnavailable).With("secret", api.WrittenSecret(secret)).At(row.ModifiedAt)
			c.Fail("vm %s: %s", service.ShortKey(&vm.Meta), secretvalue.Withheld(secret))
			c.Manually(withheldAdvice)
		}
	}
}

// withheldFrom says which secret a VM does not get; empty: none.
func withheldFrom(view *fsm.View, vm *api.VM) string {
	for _, ref := range vm.SecretRefs() {
		if fsm.WithholdsSecret(view, vm, ref.Secret) {
			return secretvalue.Withheld(ref.Secret)
		}
	}
	return ""
}
