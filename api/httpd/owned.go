package httpd

import (
	"slices"
	"strings"

	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// tenantInRow reports whether the request is about a kind whose objects belong
// to tenants though nothing but the row says to which: tasks, instances, copies,
// and events, which a caller with some tenants has of these.
func (x *exchange) tenantInRow() bool {
	if x.route.right.Kind == authz.KindEvent {
		return x.bounded()
	}
	res, ok := x.s.resources[x.route.right.Kind]
	_, named := mux.Vars(x.r)["kind"]
	return ok && !named && res.owned() && !res.kind().TenantScope
}

// admitOwned asks for the right to such an object, or to list them. Which tenant
// it belongs to is not known yet, so whoever has the right in some tenant is let
// in; the handler asks again about each object, with mayRead or as a list does.
func (x *exchange) admitOwned(verb authz.Verb, name string) error {
	kind, tenant := x.route.right.Kind, ""
	if len(x.who.tenants) > 0 {
		tenant = x.who.tenants[0]
	}
	q := x.question(verb, kind, tenant, name)
	r, err := x.rules()
	if err != nil {
		return err
	}
	if name != "" {
		res, view := x.s.resources[kind], x.s.cfg.Cluster.State().Read()
		if head := res.head(view, name); head != nil && (tenant == "" || slices.Contains(x.who.tenants, res.tenant(view, name))) {
			q.Labels = head.Labels
		}
	}
	decision := x.judge(r, &q)
	if x.decision = decision; decision.Allowed {
		return nil
	}
	return api.AsError(decision.Err(&q)).On(kind, name)
}

// tenantToAsk is the tenant about which can-i asks of such a kind, for the verbs
// that its routes have: the object's own, or where none is named one of the
// caller's.
func (x *exchange) tenantToAsk(verb authz.Verb, kind, name string) string {
	res, ok := x.s.resources[kind]
	if kind == authz.KindEvent && x.bounded() {
		return x.who.tenants[0]
	}
	if ok && res.acts() && x.bounded() {
		if name == "" {
			return x.who.tenants[0]
		}
		if reach := res.reach(x.s.cfg.Cluster.State().Read(), name); x.covers(reach) {
			return reach[0]
		}
		return ""
	}
	if !ok || !res.owned() || res.kind().TenantScope || len(x.who.tenants) == 0 || verb != authz.Read && verb != authz.List && verb != authz.Cancel {
		return ""
	}
	if name != "" {
		return res.tenant(x.s.cfg.Cluster.State().Read(), name)
	}
	return x.who.tenants[0]
}

// mayRead asks again about an object whose tenant only its row tells. To whom
// does not see it, it does not exist: neither another tenant's, nor what belongs
// to none.
func (x *exchange) mayRead(res resourceOf, view *fsm.View, key, name string) error {
	if x.bounded() && res.acts() && !x.seesMember(res, view, key) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(res.kind().Name, key)
	}
	if res.kind().TenantScope || !res.owned() {
		return nil
	}
	tenant := res.tenant(view, key)
	if head := res.head(view, key); head != nil && x.madeAfter(tenant, head.Created) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(res.kind().Name, key)
	}
	err := x.allowed(authz.Read, res.kind().Name, tenant, name)
	if code := api.CodeOf(err); len(x.who.tenants) > 0 && (code == api.CodeForbidden || code == api.CodeNotFound) {
		return api.Errorf(api.CodeNotFound, "does not exist").On(res.kind().Name, key)
	}
	return err
}

// mayAwait refuses to wait for an object that the caller does not see: how long
// the answer takes would tell whether there is one.
func (x *exchange) mayAwait(res resourceOf, key, name string) error {
	if len(x.who.tenants) == 0 || res.kind().TenantScope || !res.owned() {
		return nil
	}
	return x.mayRead(res, x.s.cfg.Cluster.State().Read(), key, name)
}

// mayLookBack refuses the past of what acts in tenants to whoever does not see
// all of it: it may have acted elsewhere then.
func (x *exchange) mayLookBack(res resourceOf) error {
	if !x.bounded() || !res.acts() {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "%s may not read past states of this kind", x.who.name).On(res.kind().Name, "").At("at").
		Do("omit it, or ask an administrator")
}

// sees reports whether the caller may read an object that a request names beside what it
// is about.
func (x *exchange) sees(kind, key string) bool {
	res, ok := x.s.resources[kind]
	if !ok {
		return false
	}
	if x.bounded() && res.acts() {
		defer func(own authz.Decision) { x.decision = own }(x.decision)
		return x.seesMember(res, x.s.cfg.Cluster.State().Read(), key)
	}
	tenant, name := "", key
	if res.kind().TenantScope {
		tenant, name = api.SplitKey(key)
	}
	read, err := x.decide(authz.Read, kind, tenant, name)
	return err == nil && read.Allowed
}

// exists tells that a name is taken, which nobody can be spared who may make such
// objects. Who may not read what has it learns no more.
func (x *exchange) exists(kind, key string, more error) error {
	if x.sees(kind, key) {
		return more
	}
	return api.Errorf(api.CodeConflict, existsAlready).On(kind, key).Do("choose another name")
}

// existsAlready begins what Apply says of a name that is taken.
const existsAlready = "already exists"

// unlessSeen is the error of a change, without the name or revision of what stood in its way
// where the caller may not read that.
func (x *exchange) unlessSeen(err error) error {
	err = filterError(x.sees, err)
	if api.CodeOf(err) != api.CodeConflict {
		return err
	}
	if e := api.AsError(err); e.Kind != "" && strings.HasPrefix(api.Reword(e.Message), existsAlready) {
		return x.exists(e.Kind, e.Key, err)
	}
	return err
}
