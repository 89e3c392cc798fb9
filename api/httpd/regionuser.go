package httpd

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	regions "github.com/debvisor/debvisor/internal/service/region"
)

// peerKey marks the context of a peer's connection. Its value is the ID of the region's row.
type peerKey struct{}

// ServePeer answers the requests that a peer sends for its users, until the connection or ctx ends. The caller has
// authenticated the peer. Only the leader can commit their changes, so requests are refused once leads is false.
func (s *Server) ServePeer(ctx context.Context, peer *api.Region, conn net.Conn, leads func() bool) {
	serveConn(context.WithValue(ctx, peerKey{}, peer.ID), conn, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if leads() && isAPI(r.URL.Path) {
			s.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Connection", "close")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
}

// serveConn serves HTTP on one connection, until it or ctx ends.
func serveConn(ctx context.Context, conn net.Conn, handler http.Handler) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	server := &http.Server{ReadHeaderTimeout: HeaderTimeout, IdleTimeout: 2 * peerIdleTimeout, MaxHeaderBytes: HeaderBytesMax,
		BaseContext: func(net.Listener) context.Context { return ctx }, Handler: handler}
	_ = server.Serve(&singleConn{Conn: conn, ctx: ctx, cancel: cancel})
}

// singleConn is a connection, and a listener that yields only that connection and ends with it.
type singleConn struct {
	net.Conn
	ctx      context.Context
	cancel   context.CancelFunc
	accepted sync.Once
}

// Accept implements net.Listener.
func (c *singleConn) Accept() (conn net.Conn, err error) {
	if c.accepted.Do(func() { conn = c }); conn != nil {
		return conn, nil
	}
	<-c.ctx.Done()
	return nil, net.ErrClosed
}

// Addr implements net.Listener.
func (c *singleConn) Addr() net.Addr { return c.LocalAddr() }

// Close implements net.Conn and net.Listener.
func (c *singleConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func (x *exchange) fromPeer() bool { return x.ctx().Value(peerKey{}) != nil }

// peerPrincipal is the user whom a peer names, with no more than this region allows that peer.
func (x *exchange) peerPrincipal(view *fsm.View) (principal, error) {
	var peer *api.Region
	for r := range fsm.Regions.All(view) {
		if r.ID == x.ctx().Value(peerKey{}) {
			peer = r
		}
	}
	var user peerUser
	err := json.Unmarshal([]byte(x.r.Header.Get(peerUserHeader)), &user)
	kind, name, _ := strings.Cut(user.By, ":")
	if err != nil || peer == nil || kind != "user" && kind != "key" || name == "" || name != api.CleanText(name, api.NameLengthMax) ||
		!slices.Contains(peerRoles(), user.Role) {
		return principal{}, api.Errorf(api.CodeForbidden, "the request does not identify a user of a peer region")
	}
	x.suspect = user.By + "@" + peer.Name
	tenants, common := fsm.CommonTenants(user.Tenants, peer.Tenants)
	if !peer.Allows(api.AllowView, "") || !common {
		return principal{}, api.Errorf(api.CodeForbidden, "the other region does not allow this one to view it, or none of your tenants").
			Do("change that there[[: %s]]", cmdline.New("region update %s --allow view --tenants NAME", peer.Name))
	}
	if !peer.Allows(api.AllowOperate, "") {
		user.Role = api.RoleViewer
	}
	return principal{name: name + "@" + peer.Name, by: x.suspect, roles: []string{user.Role}, tenants: tenants,
		factor: user.MFA, region: peer}, nil
}

// peerStillIn ends a running request when the peer's permissions have changed.
func (x *exchange) peerStillIn(view *fsm.View) error {
	now, err := x.peerPrincipal(view)
	if err == nil && (!slices.Equal(now.roles, x.who.roles) || !slices.Equal(now.tenants, x.who.tenants)) {
		return api.Errorf(api.CodeForbidden, "the permissions of region %s have changed", now.region.Name).Do("send the request again")
	}
	return err
}

// peerMayUse refuses a peer the routes that check no role because they manage the caller's own account, and console tickets.
func (x *exchange) peerMayUse() error {
	r := x.route
	switch {
	case r.path == "/v1/session" && r.method == http.MethodGet, r.right.Kind == authz.KindHealth:
		return nil
	case strings.HasPrefix(r.path, "/v1/regions/{name}/api"):
		return regions.NotTransitive()
	case strings.Contains(r.path, "ticket"), r.right.Scope == authz.ScopePublic,
		r.right.Scope == authz.ScopeSelf && r.path != "/v1/apply" && (r.right.Verb != authz.Read || r.right.Kind == api.KindUser):
		return api.Errorf(api.CodeForbidden, "this route is not available through another region").Do("sign in to that region")
	}
	return nil
}

// peerMay is the limit for every user of a peer, whatever the roles allow: they may look, and change workloads.
func peerMay(q *authz.Request) bool {
	switch q.Verb {
	case authz.Read, authz.List, authz.Watch, authz.History, authz.Plan:
		return true
	case authz.Reveal:
		return false
	}
	switch q.Kind {
	case api.KindVM, api.KindVolume, api.KindSnapshot, api.KindImage, api.KindNetwork, api.KindFirewall, api.KindTrash, api.KindBackup,
		api.KindBackupPolicy, api.KindRecoveryPlan, api.KindReplication, api.KindFailover:
		return true
	}
	return q.Kind == api.KindTask && q.Verb == authz.Cancel
}

// CheckCopy checks an object from a peer as if one of its operators had sent it, and returns the entry that stores it.
func (s *Server) CheckCopy(ctx context.Context, peer *api.Region, kind string, object []byte) (fsm.Entry, error) {
	view, res := s.cfg.Cluster.State().Read(), s.resources[kind]
	x := &exchange{s: s, r: (&http.Request{URL: &url.URL{}}).WithContext(ctx), asOf: view, copies: true, kind: res.kind(),
		who:   principal{name: "region " + peer.Name, roles: []string{api.RoleOperator}, tenants: peer.Tenants, region: peer},
		route: &route{right: authz.Right{Kind: kind, Scope: authz.ScopeTenant}}}
	entry, _, err := x.putEntry(res, object, func(m *api.Meta) error {
		x.tenant = m.Tenant
		return x.settle(res.kind(), m.Name, m.Tenant, func(*api.Meta) error { return nil })(m)
	})
	if err != nil {
		return entry, err
	}
	var role api.Role
	if kind == api.KindRole && json.Unmarshal(entry.Body, &role) == nil &&
		slices.ContainsFunc(role.Inherits, func(parent string) bool { return fsm.Inherits(view, parent, api.RoleAdmin) }) {
		return entry, api.Errorf(api.CodeForbidden, "a role from another region cannot inherit admin").Do("create it in this region")
	}
	if slices.ContainsFunc(role.Rules, func(r api.RoleRule) bool {
		return r.Effect != "deny" && slices.Contains(r.Kinds,
			api.KindHostCommand)
	}) {
		return entry, api.Errorf(api.CodeForbidden, "a role from another region cannot allow host commands").Do("create it in this region")
	}
	return entry, x.mayReach(&entry)
}

// peerCallers is how many times the rate of one caller all users of a peer have together.
const peerCallers = 10
