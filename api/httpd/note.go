package httpd

import (
	"errors"
	"net/http"
	"strings"

	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Audit keeps requests that changed nothing and matter all the same. None of
// its methods blocks.
type Audit interface {
	// Note keeps a request that was refused, or that showed what is sensitive. One of
	// nobody (By) is a sign-in that failed.
	Note(a api.Access)
	// Stranger counts one that was refused for lack of a good key or session.
	Stranger(class string)
	// Pending is what was kept of a request and is not in the journal yet.
	Pending(requestID string) []api.Access
	// Used keeps that a key let somebody in.
	Used(u api.KeyUse)
}

// The classes of strangers, by what they lacked.
const (
	strangerNoKey  = "no-key"
	strangerBadKey = "bad-key"
	strangerSignIn = "sign-in" // a user and a password that fit together
	strangerTicket = "ticket"  // a console's ticket that is good
	strangerPage   = "page"    // a page of this cluster
	strangerRate   = "rate"    // patience
)

// verbSignIn is what the journal calls a sign-in that failed.
const verbSignIn = "sign-in"

// sensitive reports whether the journal keeps who had an answer of the route:
// consoles, guests, backups, and contents that leave the cluster or come into it.
func sensitive(r *route) bool {
	switch r.right.Verb {
	case authz.Console, authz.SSH, authz.Guest, authz.Reveal, authz.Backup, authz.Restore:
		return true
	}
	return r.noted || r.binary || r.method == http.MethodGet && r.media == "application/octet-stream"
}

// access is the request as the journal keeps it.
func (x *exchange) access() api.Access {
	a := api.Access{Time: x.began.UTC(), By: x.who.by, Roles: x.who.roles, Requests: []string{x.requestID}, Count: 1}
	if from := x.peer(); from.IsValid() {
		a.From = from.String()
	}
	if x.route != nil {
		a.Verb, a.Kind = string(x.route.right.Verb), x.route.right.Kind
		if x.kind.Name != "" {
			a.Kind = x.kind.Name
		}
		if name := mux.Vars(x.r)["name"]; name != "" && (api.CheckName("name", name) == nil || api.CheckSecretName("name", name) == nil) {
			a.Object = name
			if x.tenant != "" {
				a.Object = api.Key(x.tenant, name)
			}
		}
	}
	return a
}

// noteShown keeps that the request will be answered.
func (x *exchange) noteShown() {
	if x.s.cfg.Audit == nil {
		return
	}
	a := x.access()
	if a.Verb == string(authz.SSH) { // consumers of the audit log know an SSH tunnel by this verb
		a.Verb = string(authz.Console)
	}
	a.Rule, a.Reason = x.decision.Rule, x.decision.Reason
	if a.Verb == string(authz.Console) && x.route.media == "image/png" {
		a.Reason = api.ActionScreenshot
	}
	x.keep(a)
}

func (r serviceRequest) Audit(reason string) {
	if r.x.s.cfg.Audit == nil {
		return
	}
	a := r.x.access()
	a.Rule = r.x.decision.Rule
	a.Reason = reason
	r.x.keep(a)
}

// keep has the journal keep an access, with the node that asked in the caller's name.
func (x *exchange) keep(a api.Access) {
	if x.through != "" {
		a.Reason = strings.TrimSpace(a.Reason + " (through node " + x.through + ", a non-voter or witness)")
	}
	x.s.cfg.Audit.Note(a)
}

// noteUse keeps when and from where the key of the request was used, unless the
// cluster has heard of that lately.
func (x *exchange) noteUse(view *fsm.View, key string) {
	if x.s.cfg.Audit == nil {
		return
	}
	now, from := x.s.cfg.Now(), func() string { return x.peer().String() }
	if u := fsm.KeyUses.Get(view, key); u == nil || u.Due(now, from) {
		x.s.cfg.Audit.Used(api.KeyUse{Meta: api.Meta{Name: key}, At: now.UTC(), From: from()})
	}
}

// noteRefused keeps a refusal that concerns rights. Of strangers it counts what
// they lacked.
func (x *exchange) noteRefused(err error) {
	if x.s.cfg.Audit == nil {
		return
	}
	var denied *denial
	var status *statusError
	code := api.CodeOf(err)
	patience := errors.As(err, &status) && status.status == http.StatusTooManyRequests
	switch {
	case errors.As(err, &denied), code == api.CodeForbidden, code == api.CodeUnauthenticated, patience:
	default:
		return
	}
	a := x.access()
	if a.By == "" {
		a.By = x.suspect
	}
	if a.By == "" {
		x.s.cfg.Audit.Stranger(x.lacked(code, patience))
		if x.signsIn() {
			x.noteSignIn(a, code, err)
		}
		return
	}
	a.Code, a.Reason = code, api.AsError(err).Message
	if denied != nil {
		q := &denied.request
		a.Code, a.Rule, a.Reason, a.Roles = api.CodeForbidden, denied.decision.Rule, denied.decision.Reason, q.Roles
		a.Verb, a.Kind, a.Object = string(q.Verb), q.Kind, q.Name
		if q.Tenant != "" {
			a.Object = api.Key(q.Tenant, q.Name)
		}
		a.Labels = x.labelsToTell(denied)
	}
	x.keep(a)
}

// signsIn reports whether the request is one of those that let people in.
func (x *exchange) signsIn() bool {
	return x.route != nil && x.route.right.Kind == api.KindSession && x.route.right.Scope == authz.ScopePublic
}

// noteSignIn keeps that somebody was not let in, so that the request is found by its ID.
// What was given as a name is kept only where a user has that name: some type their
// password there.
func (x *exchange) noteSignIn(a api.Access, code api.Code, err error) {
	a.Verb, a.Kind, a.Object, a.Code, a.Reason = verbSignIn, api.KindUser, "", code, api.AsError(err).Message
	if fsm.Users.Get(x.s.cfg.Cluster.State().Read(), x.visitor) != nil {
		a.Object = x.visitor
	}
	x.s.cfg.Audit.Note(a)
}

// lacked is the class of a stranger whose request was refused.
func (x *exchange) lacked(code api.Code, patience bool) string {
	_, _, err := givenCredential(x.r)
	switch {
	case patience:
		return strangerRate
	case x.signsIn() && code == api.CodeUnauthenticated:
		return strangerSignIn
	case code == api.CodeForbidden:
		return strangerPage
	case x.route != nil && x.route.console != "" && givenTicket(x.r) != "":
		return strangerTicket
	case err != nil && len(x.r.Header.Values("Authorization")) == 0:
		return strangerNoKey
	}
	return strangerBadKey
}
