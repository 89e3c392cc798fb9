package signin

import (
	"context"
	"crypto/rand"
	"net/netip"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authn"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Sealer seals the secrets of second factors, bound to their users, and opens
// them again. Only the leader is asked, which is a voter and holds the keys.
type Sealer interface {
	SealFactor(ctx context.Context, user string, secret []byte) (keyID string, sealed []byte, err error)
	OpenFactor(user, keyID string, sealed []byte) ([]byte, error)
}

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
	RequestID string     // of the request; may be empty
}

// Proven is what came of it. It is shown once and kept nowhere.
type Proven struct {
	Secret *api.FactorSecret // of ProveEnable
	Codes  []string          // of ProveConfirm and ProveCodes
}

// Prove checks what a user shows and carries out what it is for. Whoever
// guesses here waits as at signing in, and both are counted together. It is
// CodeUnauthenticated, with the field, when something does not fit.
func (d *Desk) Prove(ctx context.Context, p Proof) (*Proven, error) {
	if d.cfg.Sealer == nil {
		return nil, api.Errorf(api.CodeUnavailable, "MFA is not available on this node")
	}
	view := d.cfg.Cluster.State().Read()
	if s := fsm.Sessions.Get(view, p.Session); s == nil || s.User != p.User || s.Modified != p.Revision {
		return nil, api.Errorf(api.CodeConflict, "the session changed in the meantime").Do("retry the request")
	}
	a := &Attempt{User: p.User, Password: p.Password, Code: p.Code, From: p.From, RequestID: p.RequestID}
	if err := d.hear(a, network(p.From)); err != nil {
		return nil, err
	}
	if p.For == api.ProvePassword || p.For == api.ProveEnable || p.For == api.ProveDisable {
		if err := d.checkPassword(ctx, a); err != nil {
			return nil, err
		}
	}
	switch p.For {
	case api.ProvePassword:
		d.succeeded(a)
		return &Proven{}, nil
	case api.ProveEnable:
		d.succeeded(a)
		return d.enable(ctx, view, &p)
	case api.ProveConfirm, api.ProveCodes, api.ProveDisable:
		return d.withCode(ctx, view, a, &p)
	}
	return nil, api.Invalid("for", "invalid value %.40q", p.For).Allow("an action that requires reauthentication")
}

// checkPassword checks the password of a user who is signed in.
func (d *Desk) checkPassword(ctx context.Context, a *Attempt) error {
	if user := fsm.Users.Get(d.cfg.Cluster.State().Read(), a.User); user != nil && user.LDAPProvider() != "" {
		return d.checkLDAPPassword(ctx, user, a)
	}
	leave, err := d.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	if err := d.hear(a, network(a.From)); err != nil { // others were heard meanwhile
		return err
	}
	credential := fsm.Credentials.Get(d.cfg.Cluster.State().Read(), a.User)
	if credential == nil || !authn.CheckPassword(a.Password, credential.Password) {
		d.failed(a, true)
		return api.Errorf(api.CodeUnauthenticated, "the current password is incorrect").At("password")
	}
	return nil
}

// checkFactor checks the code of somebody who signs in; nil: none is needed.
func (d *Desk) checkFactor(view *fsm.View, a *Attempt) (*fsm.FactorUse, error) {
	f := fsm.FactorOf(view, a.User)
	if f == nil {
		return nil, nil
	}
	if a.Code == "" {
		return nil, api.Errorf(api.CodeUnauthenticated, "an MFA code is required").At("code").
			Do("give the code from your authenticator app, or a recovery code; scripts use --code-file").
			Unless("code", "enter the code from your authenticator app, or a recovery code")
	}
	return d.checkCode(f, a)
}

// checkCode finds what a code uses up.
func (d *Desk) checkCode(f *api.Factor, a *Attempt) (*fsm.FactorUse, error) {
	digits, recovery := authn.ReadCode(a.Code)
	use := &fsm.FactorUse{Enrolled: f.Enrolled}
	fits := false
	switch {
	case digits != "":
		if d.cfg.Sealer == nil {
			return nil, api.Errorf(api.CodeUnavailable, "MFA is not available on this node")
		}
		secret, err := d.cfg.Sealer.OpenFactor(a.User, f.KeyID, f.Secret)
		if err != nil {
			return nil, err
		}
		// The cluster's time is ahead for as long as a former leader's clock was.
		for _, now := range []time.Time{d.cfg.Now(), d.cfg.Cluster.Time()} {
			if step, ok := authn.MatchCode(string(secret), digits, now, f.Step); ok {
				use.Step, fits = step, true
			}
		}
	case recovery != "":
		for _, hash := range f.Codes { // hashes of 80 random bits: their order tells nothing
			if hash == recovery {
				use.Recovery, fits = hash, true
			}
		}
	}
	if !fits {
		d.failed(a, true)
		return nil, api.Errorf(api.CodeUnauthenticated, "the code is incorrect or was already used").At("code").
			Do("wait for the next code; if that fails too, check your device's clock")
	}
	return use, nil
}

// enable makes a secret, which counts once it is confirmed.
func (d *Desk) enable(ctx context.Context, view *fsm.View, p *Proof) (*Proven, error) {
	if fsm.FactorOf(view, p.User) != nil {
		return nil, api.Errorf(api.CodeConflict, "is already enabled").On(api.KindFactor, p.User).
			Do("disable it first[[: %s]]", cmdline.New("mfa disable"))
	}
	made, err := authn.NewFactor(issuer(view), p.User)
	if err != nil {
		return nil, err
	}
	keyID, sealed, err := d.cfg.Sealer.SealFactor(ctx, p.User, []byte(made.Secret))
	if err != nil {
		return nil, err
	}
	return &Proven{Secret: made}, d.propose(ctx, p, fsm.EnrolFactor.Entry(fsm.FactorEnrol{User: p.User, Secret: sealed, KeyID: keyID}))
}

// issuer is what devices show beside the user.
func issuer(view *fsm.View) string {
	if c := fsm.Configs.Get(view, api.ConfigName); c != nil && c.Region != "" {
		return "debvisor " + c.Region
	}
	return "debvisor"
}

// withCode carries out what takes a code.
func (d *Desk) withCode(ctx context.Context, view *fsm.View, a *Attempt, p *Proof) (*Proven, error) {
	f := fsm.Factors.Get(view, p.User)
	if f == nil || f.Confirmed != (p.For != api.ProveConfirm) {
		word := "is not enabled"
		if f != nil && f.Confirmed {
			word = "is already enabled"
		}
		return nil, api.Errorf(api.CodeConflict, "%s", word).On(api.KindFactor, p.User).
			Do("check your MFA status[[: %s]]", cmdline.New("whoami"))
	}
	use, err := d.checkCode(f, a)
	if err != nil {
		return nil, err
	}
	d.succeeded(a)
	if p.For == api.ProveDisable {
		return &Proven{}, d.propose(ctx, p, fsm.DropFactor.Entry(fsm.FactorDrop{User: p.User, Use: *use, Keep: p.Session}))
	}
	codes, hashes := authn.NewRecoveryCodes()
	e := fsm.RenewCodes.Entry(fsm.FactorCodes{User: p.User, Use: *use, Codes: hashes})
	if p.For == api.ProveConfirm {
		e = fsm.ConfirmFactor.Entry(fsm.FactorConfirm{User: p.User, Use: *use, Codes: hashes, Keep: p.Session})
	}
	return &Proven{Codes: codes}, d.propose(ctx, p, e)
}

// propose commits an entry in the name of the user, whose session Apply checks
// again. What makes a secret has another request ID in each attempt, since what is
// shown of one could not be shown of its repetition; of the rest a repetition is
// told that it was carried out.
func (d *Desk) propose(ctx context.Context, p *Proof, e fsm.Entry) error {
	e.By, e.Auth = fsm.UserPrincipal(p.User), &fsm.Auth{Session: p.Session, Revision: p.Revision}
	if p.From.IsValid() {
		e.Origin = &api.Origin{From: p.From.String()}
	}
	if p.RequestID != "" {
		e.RequestID = p.RequestID + "/" + p.For
		if p.For == api.ProveEnable {
			e.RequestID += strings.ToLower(rand.Text()[:4])
		}
	}
	out, err := d.cfg.Cluster.Propose(ctx, e)
	if err == nil && out.Err != nil {
		err = out.Err
	}
	return err
}
