package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Admit refuses an object that the caller may not save, because of what it refers to or acts on. before is nil for a new one.
// The permission for the object itself is the route's.
func (l List) Admit(c Caller, view *fsm.View, table fsm.AnyTable, before, after api.Object) error {
	kind := table.Kind()
	if err := RequireAll(c, permissions(table, after)); err != nil {
		return err
	}
	if err := l.AdmitTargets(c, view, kind, after); err != nil {
		return err
	}
	for _, s := range l {
		if admit := s.Admit[kind]; admit != nil {
			if err := admit(c, view, before, after); err != nil {
				return err
			}
		}
	}
	return nil
}

// AdmitTargets is the part of Admit that depends on other objects.
func (l List) AdmitTargets(c Caller, view *fsm.View, kind string, o api.Object) error {
	targets := l.Actor(kind).Targets
	if targets == nil || !c.HasDenyRules() { // otherwise a permission for a whole kind holds for each of its objects
		return nil
	}
	if err := CheckTargets(c, targets(view, o)...); err != nil {
		return api.AsError(err).On(kind, keyOf(o))
	}
	return nil
}

// Actor describes a kind; zero if it acts on nothing.
func (l List) Actor(kind string) Actor {
	for _, s := range l {
		if actor, ok := s.Actors[kind]; ok {
			return actor
		}
	}
	return Actor{}
}

// RequireAll returns the refusal of the first permission that the caller lacks.
func RequireAll(c Caller, needs []api.RequiredPermission) error {
	for _, need := range needs {
		if err := c.Require(need); err != nil {
			return err
		}
	}
	return nil
}

// permissions lists the permissions for saving an object: those that it acts with, and the permission to read
// what it refers to. A secret needs the permission to reveal it, since its use could leak it.
func permissions(table fsm.AnyTable, o api.Object) (needs []api.RequiredPermission) {
	if authz.AdminsOnly(authz.Update, table.Kind()) {
		return nil
	}
	for _, ref := range table.References(o) {
		need := api.RequiredPermission{Verb: string(authz.Read), Kind: ref.Kind, Name: ref.Key}
		if k, _ := api.LookupKind(ref.Kind); k.TenantScope {
			need.Tenant, need.Name = api.SplitKey(ref.Key)
		}
		if ref.Kind == api.KindSecret {
			need.Verb = string(authz.Reveal)
		}
		if guarded(table.Kind(), ref) {
			needs = append(needs, need)
		}
	}
	if actor, ok := o.(api.Actor); ok {
		needs = append(needs, actor.RequiredPermissions()...)
	}
	// A secret that the object already uses is refused for any of the other permissions, so those are named first.
	var others, secrets []api.RequiredPermission
	for _, need := range needs {
		if need.Kind == api.KindSecret {
			secrets = append(secrets, need)
		} else {
			others = append(others, need)
		}
	}
	return append(others, secrets...)
}

// guarded reports whether a reference needs a permission. The caller's own tenants bound the references to tenants, and the API
// checks only the secrets that a VM gains. Every tenant may use a backup store, like a pool. A device pool names its tenants itself.
func guarded(kind string, ref fsm.Reference) bool {
	return ref.Kind != api.KindTenant && ref.Kind != api.KindBackupStore && ref.Kind != api.KindDevicePool &&
		(kind != api.KindVM || ref.Field != "secret")
}

func keyOf(o api.Object) string {
	head := o.Head()
	if head.Tenant == "" {
		return head.Name
	}
	return api.Key(head.Tenant, head.Name)
}
