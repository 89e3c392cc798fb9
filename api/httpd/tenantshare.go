package httpd

import (
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// tenantCallers is how many callers' rates all users and keys of a tenant have together.
const tenantCallers = 10

// enter is gate.enter for a known caller. Those who are limited to a tenant get half of the places together.
func (x *exchange) enter(g gate) (leave func(), err error) {
	if !x.bounded() {
		return g.enter()
	}
	tenant := x.who.tenants[0]
	release := func() { g.tenants.add(tenant, -1) }
	if share := max(1, g.max/2); g.tenants.add(tenant, 1) > share {
		release()
		return nil, &statusError{http.StatusTooManyRequests, api.Errorf(api.CodeLimit,
			"tenant %s has reached its limit of %d concurrent %s on this node", tenant, share, g.name).Do("retry shortly, or use another node")}
	}
	inner, err := g.enter()
	if err != nil {
		release()
		return nil, err
	}
	return func() {
		inner()
		release()
	}, nil
}

// suspension says why a caller who is limited to tenants may not do something in a suspended one; empty: that is no obstacle.
// Its usage and its costs stay readable. The backup policies that such a caller owns keep working, and send no requests.
func (x *exchange) suspension(verb authz.Verb, kind, tenant string) string {
	if !x.bounded() || x.asOf != nil || !slices.Contains(x.who.tenants, tenant) {
		return ""
	}
	reads := verb == authz.Read || verb == authz.List
	if reads && (kind == api.KindTenant || kind == api.KindBudget || x.route != nil && x.route.right.Kind == api.KindBudget) {
		return ""
	}
	return fsm.SuspensionText(x.s.cfg.Cluster.State().Read(), tenant)
}
