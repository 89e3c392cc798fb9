package diagnosis

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Visible reports whether a caller may read a fact, which may have been gathered earlier with other permissions.
func Visible(c service.Caller, view *fsm.View, f *api.DiagnosisFact) bool {
	for _, source := range f.Sources {
		if !sourceVisible(c, view, source) {
			return false
		}
	}
	return len(f.Sources) > 0
}

// listOf is the source of a fact about objects that it does not identify, such as the backups of a tenant.
func listOf(kind, tenant string) api.FactSource {
	return api.FactSource{Verb: string(authz.List), Kind: kind, Key: tenant}
}

func sourceVisible(c service.Caller, view *fsm.View, s api.FactSource) bool {
	kind, _ := api.LookupKind(s.Kind)
	switch {
	case s.Verb == string(authz.List):
		return c.Decide(authz.List, s.Kind, &api.Meta{Tenant: s.Key}).Allowed
	case c.TenantBound() && !kind.TenantScope && s.Kind != api.KindTenant: // as for conditions
		return false
	case s.Kind == authz.KindCluster:
		return c.Decide(authz.Read, s.Kind, &api.Meta{}).Allowed
	}
	permitted := func(head *api.Meta) bool { return s.Verb == "" || c.Decide(authz.Verb(s.Verb), s.Kind, head).Allowed }
	if o := fsm.ProposalObject(view, &api.Proposal{Kind: s.Kind, Object: s.Key, ObjectID: s.ID}); o != nil {
		return c.Sees(s.Kind, kind.Key(o.Head().Tenant, o.Head().Name)) && permitted(o.Head())
	}
	// The object was deleted. A deny rule may have matched its labels, and its tenant's name may have a new owner.
	head := &api.Meta{Name: s.Key}
	if kind.TenantScope {
		head.Tenant, head.Name = api.SplitKey(s.Key)
	}
	return !c.HasDenyRules() && !c.TenantBound() && c.Decide(authz.Read, s.Kind, head).Allowed && permitted(head)
}

func (q *inquiry) sees(s *subject) bool { return sourceVisible(q.caller, q.view, s.source("")) }
