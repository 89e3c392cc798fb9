package httpd

import (
	"context"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// A non-voter has no seal key, and other nodes do not trust it. A witness cannot start the VM that reads a backup. Both pass the
// requests that need these to a voter, with the user's own credential (ADR 18).

// voterPaths are the prefixes of those routes.
var voterPaths = []string{
	"/v1/backups/{name}/files", "/v1/backups/{name}/content", "/v1/cluster/backup", "/v1/secrets/{name}/value",
	"/v1/secret_stores/{name}/test", "/v1/ldap_providers/{name}/test", "/v1/oidc_providers/{name}/test",
	"/v1/nodes/{name}/log", "/v1/nodes/{name}/system", "/v1/nodes/{name}/ssh", "/v1/nodes/{name}/pprof", "/v1/nodes/{name}/journal",
	"/v1/nodes/{name}/repair-audit-log", "/v1/jobs/{name}/log", "/v1/traces", "/v1/integrations", "/v1/vulnerabilities",
	"/v1/region-invitations", "/v1/regions", "/v1/recovery_plans/{name}/",
}

func (r *route) needsVoter() bool {
	return slices.ContainsFunc(voterPaths, func(prefix string) bool { return strings.HasPrefix(r.path, prefix) })
}

// voterDialer is the backend that connects to ServeForwarded on another node.
type voterDialer interface {
	DialVoter(ctx context.Context, node string, client netip.Addr) (net.Conn, error)
}

// forwarding is the origin of a forwarded request. Its zero value is its key in the context.
type forwarding struct {
	node   string
	client netip.Addr
}

// ServeForwarded answers a request that another node has received from a client, until the connection or ctx ends. The caller
// has authenticated that node. The request must prove its user like any other.
func (s *Server) ServeForwarded(ctx context.Context, node string, client netip.Addr, conn net.Conn) {
	serveConn(context.WithValue(ctx, forwarding{}, forwarding{node, client}), conn, s)
}

// dialVoter returns nil if this node has to serve the request as well as it can: also if the user has only a client
// certificate, or if no voter takes the request. The order is fixed, so that a browsed backup stays open on one node.
func (x *exchange) dialVoter() net.Conn {
	if !x.route.needsVoter() || x.through != "" || x.who.shown == "" || x.s.cfg.LeaderContact() > StaleLimit {
		return nil
	}
	view := x.s.cfg.Cluster.State().Read()
	capable := func(n *api.Node) bool { return n != nil && !n.Witness && x.s.votes(n.Name) }
	dialer, ok := service.Backend[voterDialer](caller{x})
	if !ok || capable(fsm.Nodes.Get(view, x.s.cfg.Node)) {
		return nil
	}
	for n := range fsm.Nodes.All(view) {
		if !capable(n) || !n.AcceptsWork() {
			continue
		}
		ctx, cancel := context.WithTimeout(x.ctx(), peerDialTimeout)
		conn, err := dialer.DialVoter(ctx, n.Name, x.peer())
		cancel()
		if err == nil {
			return conn
		}
		x.s.log.Debug("cannot forward a request", "node", n.Name, "error", err)
	}
	return nil
}

// proxyToVoter sends the request over x.voter. The voter audits it, and ends it when the permission ends.
func (x *exchange) proxyToVoter() (err error) {
	defer func() { _ = x.voter.Close() }()
	if err := x.checkOrigin(); err != nil && upgrade(x.r) {
		return err
	}
	user, err := CallerOf(x.ctx())
	if err != nil {
		return err
	}
	leave, err := x.enter(x.s.streams)
	if err != nil {
		return err
	}
	defer leave()
	x.leaveSlot()
	own := x.w.Header().Clone()
	proxy := httputil.ReverseProxy{
		ErrorLog: log.New(io.Discard, "", 0),
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true, ResponseHeaderTimeout: peerAnswerTimeout,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return x.voter, nil }},
		Rewrite: func(p *httputil.ProxyRequest) {
			x.rewriteFor(p.Out, "voter")
			p.Out.Header.Set("Authorization", "Bearer "+user.credential())
			p.Out.Header.Set("Idempotency-Key", x.requestID)
		},
		ModifyResponse: func(r *http.Response) error {
			maps.Copy(x.w.Header(), own) // the proxy clears them after an informational answer
			maps.DeleteFunc(r.Header, func(name string, _ []string) bool { return own[name] != nil })
			return nil
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { err = x.voterFailure() },
	}
	proxy.ServeHTTP(finalOnly{&patientResponse{ResponseWriter: x.w, to: patient{x}}}, x.r)
	return err
}

func (x *exchange) voterFailure() error {
	const lost = "the voter that took over the request stopped responding"
	if x.mayWrite() {
		return api.Errorf(api.CodeUnknown, lost+", and the outcome is unknown").Do("retry with Idempotency-Key: %s", x.requestID)
	}
	return api.Errorf(api.CodeUnavailable, lost).Do("retry")
}
