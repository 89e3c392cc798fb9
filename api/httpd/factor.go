package httpd

import (
	"context"
	"errors"
	"net/http"
	"net/netip"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Proof is what a user who is signed in shows once more, and for what: one of
// api.ProvePassword to api.ProveDisable.
type Proof struct {
	For       string
	User      string
	Session   string // of the request, and its revision
	Revision  uint64
	Password  string
	Code      string
	From      netip.Addr // the real peer
	RequestID string
}

// Proven is what came of it. It is shown once and kept nowhere.
type Proven struct {
	Secret *api.FactorSecret
	Codes  []string
}

type factorBody struct {
	Password string `json:"password" maxLength:"128" doc:"current password"`
}

type codeBody struct {
	Code string `json:"code" maxLength:"64" doc:"six-digit TOTP code or a recovery code"`
}

type disableBody struct {
	Password string `json:"password" maxLength:"128" doc:"current password"`
	Code     string `json:"code" maxLength:"64" doc:"six-digit TOTP code or a recovery code"`
}

func (s *Server) registerFactors() error {
	right := func(v authz.Verb, scope authz.Scope) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindFactor, Scope: scope}
	}
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/factor", right: right(authz.Create, authz.ScopeSelf), change: true,
			body: factorBody{}, bytes: VerbBytesMax, answer: api.FactorSecret{}, status: http.StatusCreated,
			summary: "Start TOTP enrollment (MFA) for the current user",
			about:   "The secret is shown once. Confirm it within 15 minutes to enable MFA."}, (*exchange).enableFactor),
		handle(s, route{method: http.MethodPost, path: "/v1/factor/confirm", right: right(authz.Update, authz.ScopeSelf), change: true,
			body: codeBody{}, bytes: VerbBytesMax, answer: api.RecoveryCodes{}, summary: "Confirm TOTP enrollment with a code, which enables MFA",
			about: "The recovery codes are shown once. The user's other sessions are signed out."}, (*exchange).confirmFactor),
		handle(s, route{method: http.MethodPost, path: "/v1/factor/codes", right: right(authz.Update, authz.ScopeSelf), change: true,
			body: codeBody{}, bytes: VerbBytesMax, answer: api.RecoveryCodes{}, summary: "Regenerate the current user's recovery codes",
			about: "The new codes are shown once. The previous codes stop working."}, (*exchange).renewCodes),
		handle(s, route{method: http.MethodPost, path: "/v1/factor/disable", right: right(authz.Delete, authz.ScopeSelf), change: true,
			body: disableBody{}, bytes: VerbBytesMax, status: http.StatusNoContent, summary: "Disable MFA for the current user",
			about: "The user's other sessions are signed out."}, (*exchange).disableFactor),
		handle(s, route{method: http.MethodDelete, path: "/v1/factors/{name}", right: right(authz.Delete, authz.ScopeCluster), change: true,
			status: http.StatusNoContent, summary: "Reset a user's MFA, e.g. after a lost device",
			about: "All of the user's sessions are signed out."},
			func(x *exchange, in *namedInput) error {
				return x.change(in.Plan, fsm.ResetFactor.Entry(fsm.Named{Name: in.Name}), x.nothing)
			}))
}

// mustEnrol is what somebody gets who has to have a second factor and has none.
func mustEnrol() *api.Error {
	return api.Errorf(api.CodeForbidden, "your account requires MFA").Do("enable it first[[: %s]]", cmdline.New("mfa enable"))
}

// prove lets the leader check what the caller shows. When it returns, this node
// knows what came of it.
func (x *exchange) prove(p Proof) (*Proven, error) {
	if x.who.auth.Session == "" {
		return nil, api.Errorf(api.CodeInvalid, "the request used an API key, which has no password or MFA").Do("sign in as the user")
	}
	for _, f := range []struct {
		field, text string
		needed      bool
		most        int
	}{
		{"password", p.Password, p.For == api.ProvePassword || p.For == api.ProveEnable || p.For == api.ProveDisable, api.PasswordLengthMax},
		{"code", p.Code, p.For == api.ProveConfirm || p.For == api.ProveCodes || p.For == api.ProveDisable, api.CodeLengthMax},
	} {
		if f.needed && (f.text == "" || len(f.text) > f.most) {
			return nil, api.Invalid(f.field, "has %d bytes", len(f.text)).Allow("1 to %d", f.most)
		}
	}
	if x.s.cfg.Prove == nil {
		return nil, api.Errorf(api.CodeUnavailable, "this node cannot verify passwords or MFA codes")
	}
	p.User, p.Session, p.Revision, p.From, p.RequestID = x.who.name, x.who.auth.Session, x.who.auth.Revision, x.peer(), x.requestID
	if err := x.changes(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(x.ctx(), signInTimeout)
	defer cancel()
	out, err := x.s.cfg.Prove(ctx, p)
	if e := api.AsError(err); err != nil && e.Code == api.CodeUnauthenticated && e.Field != "" {
		return nil, withStatus(http.StatusForbidden, e) // the session is good all the same
	}
	if err != nil {
		return nil, tooMany(err)
	}
	if _, err := x.barrier(ReadOptions{}); err != nil { // it has happened, and what is shown once is shown
		x.s.log.Warn("this node has not yet applied a user's change", "request_id", x.requestID, "error", err)
	}
	return out, nil
}

// planFactor answers with the rows that would change. What is secret in them is
// not shown in any case, and so need not be made.
func (x *exchange) planFactor(entry fsm.Entry) error {
	if x.who.auth.Session == "" {
		return api.Errorf(api.CodeInvalid, "the request used an API key, which has no MFA").Do("sign in as the user")
	}
	return x.plan(entry)
}

func (x *exchange) enableFactor(in *WriteOptions) error {
	var body factorBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if in.Plan {
		return x.planFactor(fsm.EnrolFactor.Entry(fsm.FactorEnrol{User: x.who.name, Secret: []byte("?"), KeyID: "?"}))
	}
	out, err := x.prove(Proof{For: api.ProveEnable, Password: body.Password})
	if err != nil {
		return err
	}
	return x.answer(http.StatusCreated, out.Secret)
}

// nextUse is a code as a plan takes it: one that fits.
func (x *exchange) nextUse() fsm.FactorUse {
	use := fsm.FactorUse{Step: 1}
	if f := fsm.Factors.Get(x.s.cfg.Cluster.State().Read(), x.who.name); f != nil {
		use.Enrolled, use.Step = f.Enrolled, f.Step+1
	}
	return use
}

func (x *exchange) confirmFactor(in *WriteOptions) error {
	return x.giveCodes(in, api.ProveConfirm, func(use fsm.FactorUse) fsm.Entry {
		return fsm.ConfirmFactor.Entry(fsm.FactorConfirm{User: x.who.name, Use: use, Keep: x.who.auth.Session})
	})
}

func (x *exchange) renewCodes(in *WriteOptions) error {
	return x.giveCodes(in, api.ProveCodes, func(use fsm.FactorUse) fsm.Entry {
		return fsm.RenewCodes.Entry(fsm.FactorCodes{User: x.who.name, Use: use})
	})
}

func (x *exchange) giveCodes(in *WriteOptions, what string, planned func(fsm.FactorUse) fsm.Entry) error {
	var body codeBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if in.Plan {
		return x.planFactor(planned(x.nextUse()))
	}
	out, err := x.prove(Proof{For: what, Code: body.Code})
	if err != nil && x.wasCarriedOut(what) {
		return api.Errorf(api.CodeConflict, "this request was already processed, and its recovery codes are shown only once").
			On(api.KindFactor, x.who.name).
			Do("generate new ones with your next TOTP code[[: %s]]", cmdline.New("mfa codes"))
	}
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, api.RecoveryCodes{Codes: out.Codes})
}

func (x *exchange) disableFactor(in *WriteOptions) error {
	var body disableBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if in.Plan {
		return x.planFactor(fsm.DropFactor.Entry(fsm.FactorDrop{User: x.who.name, Use: x.nextUse(), Keep: x.who.auth.Session}))
	}
	if _, err := x.prove(Proof{For: api.ProveDisable, Password: body.Password, Code: body.Code}); err != nil && !(x.wasCarriedOut(api.ProveDisable) && fsm.FactorOf(x.s.cfg.Cluster.State().Read(), x.who.name) == nil) {
		return err
	}
	x.w.WriteHeader(http.StatusNoContent)
	return nil
}
