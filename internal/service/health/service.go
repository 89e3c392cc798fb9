package health

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{
			authz.KindCluster:   judgeCluster,
			api.KindBackupStore: judgeStoreSpace,
			api.KindNode:        judgeNodes,
			api.KindPool:        judgePools,
			api.KindTenant:      judgeTenants,
		},
		Routes: []service.Route{
			service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/conditions", Answer: []api.Condition{},
				Right:       authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf},
				Summary:     "List what is failing, unknown or not set up, worst first",
				Description: "Works without a quorum. Only objects that the caller may read are listed."}, list),
			service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/quorum", Answer: api.Quorum{},
				Right:       authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf},
				Summary:     "Explain a loss of quorum as this node sees it",
				Description: "Names the nodes that do not answer, the real state of this node's VMs, and the ways out."}, showQuorum),
		},
	}
}

type listInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"only the objects of this tenant; default: all that the caller may read"`
	Kind   string `query:"kind" maxLength:"32" doc:"only objects of this kind, e.g. backup_store"`
	Name   string `query:"name" maxLength:"63" doc:"with kind: only the object with this name"`
	All    bool   `query:"all" doc:"also list the conditions that are ok"`
}

func list(r service.Request, in *listInput) error {
	if in.Tenant == "*" {
		in.Tenant = ""
	}
	view := r.ReadAvailable()
	key, err := in.key(r, view)
	if err != nil {
		return err
	}
	conditions := r.Services().ConditionsOf(r.Evidence(r.Context(), view), in.Kind, key)
	visible := func(c *service.Condition) bool { return c.VisibleTo(r) }
	if in.Kind == "" && !r.TenantBound() && !slices.ContainsFunc(conditions, visible) { // an empty list would say that all is well
		return api.Errorf(api.CodeForbidden, "you may not read any object that has conditions").Do("use a key with the role viewer")
	}
	if d := r.Decide(authz.Read, api.KindVM, &api.Meta{Tenant: cmp.Or(in.Tenant, r.ImpliedTenant())}); in.Kind == "" && d.Next != "" {
		return api.Errorf(api.CodeForbidden, "%s", d.Reason).Do("%s", d.Next) // the tenant is suspended
	}
	items := []api.Condition{}
	for _, c := range conditions {
		selected := key != "" || in.Tenant == "" || in.Tenant == c.OwningTenant()
		if selected && (in.All || c.State != api.ConditionOK) && visible(c) {
			items = append(items, c.ShownTo(r).Condition)
		}
	}
	return r.Answer(Arrange(items))
}

// key is that of the one object that is asked about, or empty. A mistyped name is an error, since an empty list means that all is well.
func (in *listInput) key(r service.Request, view *fsm.View) (string, error) {
	if in.Tenant != "" && fsm.Tenants.Get(view, in.Tenant) == nil && !r.TenantBound() {
		return "", api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, in.Tenant)
	}
	if in.Tenant != "" && r.TenantBound() && !worksIn(r, in.Tenant) {
		return "", api.Errorf(api.CodeForbidden, "is not one of your tenants").On(api.KindTenant, in.Tenant)
	}
	if in.Kind+in.Name != "" && !r.Services().Judges(in.Kind) {
		return "", api.Invalid("kind", "%q is not a kind with conditions", in.Kind).Do("[[see: %s]]", cmdline.New("health --all"))
	}
	kind, stored := api.LookupKind(in.Kind)
	if in.Name == "" || !stored {
		return "", nil
	}
	key := kind.Key(cmp.Or(in.Tenant, r.ImpliedTenant()), in.Name)
	for _, table := range fsm.Tables() {
		if table.Kind() == kind.Name && table.Object(view, key) != nil && r.Sees(kind.Name, key) {
			return key, nil
		}
	}
	return "", api.Errorf(api.CodeNotFound, "does not exist").On(kind.Name, key)
}

// worksIn is also true for a role, such as developer, that may read a tenant's VMs but not the tenant itself.
func worksIn(c service.Caller, tenant string) bool {
	return c.Sees(api.KindTenant, tenant) || c.Decide(authz.Read, api.KindVM, &api.Meta{Tenant: tenant}).Allowed
}
