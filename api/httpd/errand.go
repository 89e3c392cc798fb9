package httpd

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Errand is what a node wants of a VM that runs on another one, in the name of a user.
type Errand struct {
	Path string // of the route that gives users the same: a GET, as it was registered
	VM   string // ID
}

// Caller is who stands behind an errand, with what they showed the node. That goes to nodes
// that vote and to no others: a host that somebody has taken over would collect the keys of
// all who open a console there.
type Caller struct {
	Key     string     `json:"key,omitzero"`     // name of the API key
	Session string     `json:"session,omitzero"` // of the user, instead
	Secret  fsm.Shown  `json:"secret,omitzero"`  // of either
	Ticket  string     `json:"ticket,omitzero"`  // instead of the secret
	From    netip.Addr `json:"from,omitzero"`    // where they are, as that node says
	Request string     `json:"request,omitzero"` // ID of what they asked it for
}

func (c *Caller) credential() string {
	if c.Session != "" {
		return FormatSession(c.Session, string(c.Secret))
	}
	return FormatKey(c.Key, string(c.Secret))
}

// askVoters is what to do where a node cannot prove who asks it.
const askVoters = "send the request to a voter (see: debvisor node list -o wide)"

// CallerOf is who sent the request with this context. It is CodeUnavailable where nothing can
// be passed on that proves it, as with a client certificate.
func CallerOf(ctx context.Context) (*Caller, error) {
	x := exchangeOf(ctx)
	if x == nil || x.who.shown == "" && x.passOn == "" {
		return nil, api.Errorf(api.CodeUnavailable, "this node is a non-voter and cannot prove the caller's identity to other nodes").
			Do(askVoters + ", or sign in")
	}
	return &Caller{Key: x.who.auth.Key, Session: x.who.auth.Session, Secret: x.who.shown, Ticket: x.passOn, From: x.peer(), Request: x.requestID}, nil
}

// Admit lets a node without a vote have what it wants in the name of a user, if they may have
// that, and have shown who they are. c is nil where nothing was shown. The journal keeps
// either, with the name of the node. What it wants is served through while, which ends it with
// ctx, or with the right to it.
func (s *Server) Admit(ctx context.Context, node string, c *Caller, e Errand) (while func(serve func(context.Context)), err error) {
	if c == nil {
		x := s.errand(ctx, node, &Caller{}, e)
		x.noteRefused(api.Errorf(api.CodeForbidden, "the forwarding node supplied no credentials for the caller"))
		return nil, api.Errorf(api.CodeUnavailable, "node %s is a non-voter and did not prove the caller's identity", node).Do(askVoters)
	}
	if s.catchUp(ctx) != nil {
		return nil, api.Errorf(api.CodeUnavailable, "this node could not reach the leader to verify the key or session").
			Do("try again in a moment")
	}
	x := s.errand(ctx, node, c, e)
	if err := x.admitErrand(c, e); err != nil {
		x.noteRefused(err)
		return nil, err
	}
	x.noteShown()
	return func(serve func(context.Context)) {
		x.whileAllowed(func() error {
			serve(x.ctx())
			return nil
		})
	}, nil
}

// errand is the request that the caller would have sent to this node.
func (s *Server) errand(ctx context.Context, node string, c *Caller, e Errand) *exchange {
	r := &http.Request{Method: http.MethodGet, URL: &url.URL{Path: e.Path}, Header: http.Header{}, ProtoMajor: 1, Body: http.NoBody}
	r = r.WithContext(ctx) // before it gets the name of the VM, which is in there as well
	tenant, name, view := "", "", s.cfg.Cluster.State().Read()
	i := fsm.Instances.Get(view, e.VM)
	if i == nil {
		i = &api.Instance{}
	}
	if vm := fsm.VMs.Get(view, i.VM); vm != nil && vm.ID == e.VM { // another one may have its name by now
		tenant, name = vm.Tenant, vm.Name
		r.URL.RawQuery = url.Values{"tenant": {tenant}}.Encode()
		r = mux.SetURLVars(r, map[string]string{"name": name})
	}
	x := &exchange{s: s, w: &recorder{ResponseWriter: unread{}}, r: r, requestID: rand.Text(), address: c.From, tenant: tenant, through: node, suspect: "node:" + node, began: time.Now()}
	if c.Request != "" {
		r.Header.Set("Idempotency-Key", c.Request)
		_ = x.identify() // a bad one is left out
	}
	if at := slices.IndexFunc(s.routes, func(r *route) bool { return r.method == http.MethodGet && r.path == e.Path }); at >= 0 {
		x.route = s.routes[at]
	}
	return x
}

// admitErrand finds out who asks, and asks the rules.
func (x *exchange) admitErrand(c *Caller, e Errand) (err error) {
	if x.route == nil || mux.Vars(x.r)["name"] == "" {
		return api.Errorf(api.CodeNotFound, "is not running").On(api.KindInstance, e.VM)
	}
	if c.Ticket == "" {
		x.r.Header.Set("Authorization", "Bearer "+c.credential())
		err = x.authenticate()
	} else {
		err = x.standWith(c.Ticket)
	}
	if err != nil {
		return err
	}
	if x.ticketVM != "" && x.ticketVM != e.VM {
		return foreignTicket()
	}
	return x.permit()
}

// unread is an answer that nobody gets: what an errand gives goes through a tunnel.
type unread struct{}

// Header implements http.ResponseWriter.
func (unread) Header() http.Header { return http.Header{} }

// Write implements http.ResponseWriter.
func (unread) Write(p []byte) (int, error) { return len(p), nil }

// WriteHeader implements http.ResponseWriter.
func (unread) WriteHeader(int) {}
