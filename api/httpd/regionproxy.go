package httpd

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/peering"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// This file passes a user's request on to a peer. regionuser.go is the other end.

const (
	peerUserHeader    = "X-Debvisor-Peer-User"
	peerDialTimeout   = 2 * time.Second
	peerAnswerTimeout = 15 * time.Minute // longer than any blocking query
	peerIdleTimeout   = time.Minute
	peerIdleMax       = 16 // connections for each peer
)

// peerUser is all that a peer learns about the caller.
type peerUser struct {
	By      string   `json:"by"`   // as the journal names it
	Role    string   `json:"role"` // one of peerRoles
	Tenants []string `json:"tenants,omitzero"`
	MFA     bool     `json:"mfa,omitzero"`
}

// peerRoles are the roles that a user of another region can have, weakest first.
func peerRoles() []string { return []string{api.RoleViewer, api.RoleDeveloper, api.RoleOperator} }

// cutRegion takes a path below peering.Prefix apart.
func cutRegion(path string) (region, rest string, ok bool) {
	if rest, ok = strings.CutPrefix(path, "/v1/regions/"); ok {
		region, _, _ = strings.Cut(rest, "/")
		rest, ok = strings.CutPrefix(path, peering.Prefix(region))
	}
	return region, rest, ok && strings.HasPrefix(rest, "/") && isAPI(rest)
}

// stripOwnRegion makes a request for this cluster's own region an ordinary one.
func (s *Server) stripOwnRegion(r *http.Request) *http.Request {
	if region, rest, ok := cutRegion(r.URL.Path); ok && r.URL.RawPath == "" && region == fsm.Settings(s.cfg.Cluster.State().Read()).Region {
		r = r.Clone(r.Context())
		r.URL.Path = rest
	}
	return r
}

func (s *Server) newPeerTransport() *http.Transport {
	return &http.Transport{DisableCompression: true, IdleConnTimeout: peerIdleTimeout, MaxIdleConnsPerHost: peerIdleMax,
		ResponseHeaderTimeout: peerAnswerTimeout,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, peerDialTimeout)
			defer cancel()
			clusterID, _, _ := net.SplitHostPort(address)
			return s.cfg.DialRegion(ctx, fsm.RegionName(s.cfg.Cluster.State().Read(), clusterID))
		}}
}

// forward answers a request for another region. The peer decides what the caller may do there.
func (x *exchange) forward(region, path string) {
	x.route = &route{method: x.r.Method, path: peering.Prefix("{name}"),
		right: authz.Right{Verb: authz.Read, Kind: api.KindRegion, Scope: authz.ScopeSelf}}
	if err := x.admit(); err != nil {
		x.fail(err)
		return
	}
	if x.voter != nil {
		x.fail(x.proxyToVoter())
		return
	}
	x.whileAllowed(func() error {
		view, err := x.barrier(ReadOptions{}) // the peer cannot tell whether the caller's key was revoked
		if err != nil {
			return err
		}
		peer, refusal := fsm.Peer(view, region)
		if refusal != nil {
			return refusal
		}
		user, err := x.peerUser(view)
		if err != nil {
			return err
		}
		return x.proxy(peer, path, user)
	})
}

// peerUser describes the caller by the strongest built-in role that it has or inherits. A key is as weak as its owner.
func (x *exchange) peerUser(view *fsm.View) (peerUser, error) {
	ranks := map[string]int{api.RoleViewer: 0, api.RoleAuditor: 0, api.RoleDeveloper: 1, api.RoleOperator: 2, api.RoleAdmin: 2}
	rank := func(roles []string) int {
		rank := -1
		for builtIn, r := range ranks {
			if slices.ContainsFunc(roles, func(role string) bool { return fsm.Inherits(view, role, builtIn) }) {
				rank = max(rank, r)
			}
		}
		return rank
	}
	have := rank(x.who.roles)
	if x.who.owner != nil {
		have = min(have, rank(x.who.owner.roles))
	}
	rules, err := x.rules()
	if err != nil {
		return peerUser{}, err
	}
	// A peer cannot apply this cluster's deny rules, so they would be bypassed.
	if have < 0 || slices.ContainsFunc(x.mine(), func(role string) bool { return rules.denying[role] }) {
		return peerUser{}, api.Errorf(api.CodeForbidden, "%s may not use other regions", x.who.name).
			Allow("callers that have or inherit a built-in role, and no role with deny rules").Do("sign in to that region")
	}
	return peerUser{By: x.who.by, Role: peerRoles()[have], Tenants: x.who.tenants, MFA: x.who.factor}, nil
}

func (x *exchange) proxy(peer *api.Region, path string, user peerUser) (err error) {
	if x.s.cfg.DialRegion == nil {
		return api.Errorf(api.CodeConflict, "this server has no link to other regions")
	}
	if err := x.checkOrigin(); err != nil && upgrade(x.r) {
		return err
	}
	named, err := json.Marshal(user)
	if err != nil {
		return err
	}
	leave, err := x.enter(x.s.streams) // any of them may wait or stream
	if err != nil {
		return err
	}
	defer leave()
	x.leaveSlot()
	changes := x.mayWrite()
	if changes || upgrade(x.r) {
		x.decision.Reason = "sent to region " + peer.Name + ": " + x.r.Method + " " + api.CleanText(path, api.TextLengthMax)
		x.noteShown()
	}
	own := x.w.Header().Clone()
	(&httputil.ReverseProxy{Transport: x.s.peers, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(p *httputil.ProxyRequest) {
			x.rewriteFor(p.Out, peer.ClusterID)
			p.Out.URL.Path = path
			p.Out.Header.Set(peerUserHeader, string(named))
			if changes {
				p.Out.Header.Set("Idempotency-Key", x.requestID)
			}
		},
		ModifyResponse: func(r *http.Response) error {
			maps.Copy(x.w.Header(), own) // the proxy clears them after an informational answer
			return filterPeerAnswer(r)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, failed error) { err = x.peerFailure(peer, failed, changes) },
	}).ServeHTTP(finalOnly{x.w}, x.r)
	return err
}

func (x *exchange) mayWrite() bool {
	return x.r.Method != http.MethodGet && x.r.URL.Query().Get("plan") != "true"
}

// rewriteFor addresses a proxied request to a host, and removes its credentials.
func (x *exchange) rewriteFor(out *http.Request, host string) {
	out.URL.Scheme = "http"
	out.URL.Host = host
	out.Host = host
	out.Header = pickHeaders(out.Header, "Accept", "Content-Type", "Content-Range", "Range", "If-Range", "If-Match", "If-None-Match",
		"Repr-Digest", "Idempotency-Key", "Last-Event-Id", "Connection", "Upgrade", "Sec-Websocket-Key", "Sec-Websocket-Version",
		api.HeaderAcceptDataLoss)
	if upgrade(x.r) && x.r.Header.Get("Sec-Websocket-Protocol") != "" { // the caller's list can hold a key
		out.Header.Set("Sec-Websocket-Protocol", streamProtocol)
	}
}

// finalOnly drops informational answers, whose headers filterPeerAnswer does not see.
type finalOnly struct{ http.ResponseWriter }

func (w finalOnly) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w finalOnly) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.ResponseWriter.WriteHeader(status)
	}
}

// filterPeerAnswer keeps a peer from setting cookies, redirecting, or serving pages and scripts under this cluster's origin.
func filterPeerAnswer(r *http.Response) error {
	r.Header = pickHeaders(r.Header, "Content-Type", "Content-Length", "Content-Range", "Content-Disposition", "Accept-Ranges", "Etag",
		"Age", "Retry-After", debvisorIndexHeader, headerTime, "Connection", "Upgrade", "Sec-Websocket-Accept", "Sec-Websocket-Protocol")
	media, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	if !slices.Contains([]string{"application/json", "application/problem+json", "application/x-ndjson", "text/event-stream", "text/plain",
		"text/csv", "image/png", "image/jpeg"}, media) {
		media = "application/octet-stream"
	}
	r.Header.Set("Content-Type", media)
	return nil
}

func pickHeaders(from http.Header, names ...string) http.Header {
	picked := http.Header{}
	for _, name := range names {
		if values := from[name]; values != nil {
			picked[name] = values
		}
	}
	return picked
}

func (x *exchange) peerFailure(peer *api.Region, err error, changes bool) error {
	switch {
	case api.CodeOf(err) != api.CodeInternal: // no connection was opened
		return api.AsError(err).OnMissing(api.KindRegion, peer.Name)
	case changes:
		return api.Errorf(api.CodeUnknown, "did not respond, and the outcome of the change is unknown").On(api.KindRegion, peer.Name).
			Do("retry with Idempotency-Key: %s", x.requestID)
	}
	return api.Errorf(api.CodeUnavailable, "is unreachable").On(api.KindRegion, peer.Name).Do("[[see: %s]]", cmdline.New("region health"))
}
