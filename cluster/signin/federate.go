package signin

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/plugins"
)

// Federated is what somebody shows who has signed in at a provider: either what
// a browser brought back with what it was sent away with, or the code of a
// device.
type Federated struct {
	Provider   string
	Code       string
	Begun      plugins.OIDCBegun
	DeviceCode string
	From       netip.Addr // the real peer
	Agent      string     // what the client calls itself
	RequestID  string     // of the request; may be empty
}

// Federate asks the provider who it is and begins a session of that user, who is
// made by it where there is none yet. plugins.ErrOIDCPending: the person has not
// finished. Whoever shows what does not hold waits, as at SignIn. It blocks for
// the provider's answer.
func (d *Desk) Federate(ctx context.Context, a Federated) (*Session, string, error) {
	from := network(a.From)
	if err := d.hear(&Attempt{From: a.From}, from); err != nil {
		return nil, "", err
	}
	provider := fsm.OIDCProviders.Get(d.cfg.Cluster.State().Read(), a.Provider)
	switch {
	case provider == nil:
		return nil, "", api.Errorf(api.CodeNotFound, "does not exist").On(api.KindOIDC, a.Provider)
	case d.cfg.OIDC == nil:
		return nil, "", api.Errorf(api.CodeUnavailable, "OIDC sign-in is not available on the leader")
	}
	var who *plugins.OIDCPerson
	var err error
	if a.DeviceCode != "" {
		who, err = d.cfg.OIDC.FinishDevice(ctx, provider, a.DeviceCode)
	} else {
		who, err = d.cfg.OIDC.Finish(ctx, provider, a.Code, a.Begun)
	}
	if api.CodeOf(err) == api.CodeUnauthenticated {
		d.addresses.Failed(from, d.cfg.Now())
		d.log.Info("SSO sign-in rejected", "provider", a.Provider, "from", a.From, "request", a.RequestID)
	}
	if err != nil {
		return nil, "", err
	}
	d.addresses.Succeeded(from)
	name, err := oidcUserName(d.cfg.Cluster.State().Read(), provider, who)
	if err != nil {
		return nil, "", err
	}
	s, err := d.enterAs(ctx, &a, provider, who, name)
	if taken, ok := errors.AsType[*api.Error](err); ok && taken.Code == api.CodeConflict && taken.Kind == api.KindUser {
		err = api.Errorf(api.CodeConflict, "the name belongs to another account").On(api.KindUser, name).
			Do("ask an administrator to [[run: %s|let the provider add a suffix to names that are taken]]",
				cmdline.New("oidc set %s --suffix-taken-names", provider.Name))
	}
	return s, name, err
}

// UserName makes a name of a user, which is a DNS label, of what a provider
// calls somebody; empty if nothing is left of it.
func UserName(text string) string {
	name := strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z', c >= '0' && c <= '9':
			return c
		case c >= 'A' && c <= 'Z':
			return c + 'a' - 'A'
		}
		return '-'
	}, text)
	name = strings.Trim(name[:min(len(name), api.NameLengthMax)], "-")
	if api.CheckName("user", name) != nil {
		return ""
	}
	return name
}

func (d *Desk) enterAs(ctx context.Context, a *Federated, provider *api.OIDCProvider, who *plugins.OIDCPerson, user string) (*Session, error) {
	groups := slices.DeleteFunc(slices.Clone(who.Groups), func(g string) bool {
		return !slices.ContainsFunc(provider.Grants, func(have api.OIDCGrant) bool { return have.Group == g })
	})
	s := d.newSession()
	s.SecondFactor = who.SecondFactor
	return d.open(ctx, s, visit{user, a.From, a.RequestID}, fsm.FederateSession.Entry(fsm.SessionFederate{Name: s.Name, Hash: hashOf(s), Expires: s.Expires, From: a.From.String(), Agent: a.Agent,
		Provider: provider.Name, Revision: provider.Modified, User: user, Subject: who.Subject, FullName: who.FullName, Groups: groups, SecondFactor: who.SecondFactor}))
}
