package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Offered reports whether the caller may learn the name of a pool or a backup store. A deny rule hides one, and so
// does the tenant's list of those that it may use.
func Offered(c Caller, view *fsm.View, tenant, kind string, object *api.Meta) bool {
	if !fsm.AllowsStorage(view, tenant, kind, object.Name) {
		return false
	}
	asked := *object
	if c.TenantBound() { // its rules count only in a tenant
		asked.Tenant = tenant
	}
	for _, verb := range []authz.Verb{authz.Read, authz.List} {
		if decision := c.Decide(verb, kind, &asked); !decision.Allowed && decision.Rule != "" {
			return false
		}
	}
	return true
}

// DefaultPool is fsm.TenantPool among the pools that the caller is offered.
func DefaultPool(c Caller, view *fsm.View, tenant string) string {
	return fsm.TenantPool(view, tenant, func(pool *api.Pool) bool { return Offered(c, view, tenant, api.KindPool, &pool.Meta) })
}
