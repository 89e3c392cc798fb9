package httpd

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// What pages of other origins may send and see: those that the cluster's config
// names, and those that the other nodes serve, so that the panel goes on through
// another node when its own is gone. Cookies are not among it: they stay with
// the pages of the node itself.
//
// What that opens, and to whom: a browser lets a page of https://NODE read
// answers to requests that carry a token in a header. No browser adds one by
// itself, so a page gets no further with it than the program that holds the
// token would get without a browser. Who serves a page under that origin has the
// node's address and a certificate for it, and could as well ask for the token
// there. A node that is removed is shut out with its row; one that is lost is not.
const (
	corsMethods = "GET, PUT, POST, PATCH, DELETE"
	corsSend    = "Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Traceparent, " + api.HeaderAcceptDataLoss
	corsSee     = "ETag, Retry-After, X-Debvisor-Index, X-Debvisor-Key-Expires, X-Debvisor-Time, X-Request-Id, X-Trace-Id"
	corsAge     = "600" // seconds for which a browser remembers the answer
)

// crossOrigin lets pages of configured origins and of other nodes call the API,
// and no others (CORS). preflight says that the request only asked whether it may.
func (x *exchange) crossOrigin() (preflight bool) {
	h := x.w.Header()
	h.Add("Vary", "Origin")
	given := x.r.Header.Values("Origin")
	if len(given) != 1 || !slices.Contains(x.settings().origins, given[0]) && !x.nodeOrigin() {
		return false
	}
	h.Set("Access-Control-Allow-Origin", given[0])
	h.Set("Access-Control-Expose-Headers", corsSee)
	if x.r.Method != http.MethodOptions || x.r.Header.Get("Access-Control-Request-Method") == "" {
		return false
	}
	h.Set("Access-Control-Allow-Methods", corsMethods)
	h.Set("Access-Control-Allow-Headers", corsSend)
	h.Set("Access-Control-Max-Age", corsAge)
	return true
}

// ownOrigin reports whether a browser's page comes from this host, or from an
// origin that the configuration names.
func (x *exchange) ownOrigin() bool {
	if x.sameOrigin() {
		return true
	}
	origins := x.r.Header.Values("Origin")
	if len(origins) != 1 {
		return false
	}
	host, ok := strings.CutPrefix(origins[0], "https://")
	return ok && slices.ContainsFunc(x.s.cfg.Origins, func(o string) bool { return strings.EqualFold(host, o) }) ||
		slices.Contains(x.settings().origins, origins[0])
}

// foreignOrigin refuses a page that ownOrigin does not know. Most often, a proxy has replaced the Host header.
func foreignOrigin(action string) *api.Error {
	return api.Errorf(api.CodeForbidden, "this origin is not allowed to %s", action).
		Do("use this cluster's panel; a reverse proxy must pass on the Host header, and any other page must be in the cluster's origins")
}

// sameOrigin reports whether a browser's page comes from this host.
func (x *exchange) sameOrigin() bool {
	origins := x.r.Header.Values("Origin")
	if len(origins) != 1 {
		return false
	}
	host, ok := strings.CutPrefix(origins[0], "https://")
	return ok && strings.EqualFold(host, x.r.Host)
}

// nodeOrigin reports whether a browser's page comes from a node of this cluster,
// under the address that the members know or under the cluster address.
func (x *exchange) nodeOrigin() bool {
	origins := x.r.Header.Values("Origin")
	if len(origins) != 1 {
		return false
	}
	view := x.s.cfg.Cluster.State().Read()
	shared := fsm.Settings(view).APIAddress
	for n := range fsm.Nodes.All(view) {
		if originOf(n) == origins[0] {
			return true
		}
		_, port, err := net.SplitHostPort(n.Address)
		if err == nil && shared != "" && originOf(&api.Node{Address: net.JoinHostPort(shared, port)}) == origins[0] {
			return true
		}
	}
	return false
}

// originOf is the origin of a node's pages, as browsers write it.
func originOf(n *api.Node) string {
	return "https://" + strings.TrimSuffix(strings.ToLower(n.Address), ":443")
}

// NodeOrigins are where the panel and the API of every node are, those first that
// are not lost.
func NodeOrigins(view *fsm.View) []string {
	var out []string
	for _, n := range pageNodes(view) {
		out = append(out, originOf(n))
	}
	return out
}

// pageNodes are the nodes that serve pages, those first that are not lost.
func pageNodes(view *fsm.View) []*api.Node {
	var there, lost []*api.Node
	for n := range fsm.Nodes.All(view) {
		if n.Lease == api.NodeFenced {
			lost = append(lost, n)
		} else {
			there = append(there, n)
		}
	}
	return append(there, lost...)
}
