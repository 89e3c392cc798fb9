package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// checkProvider is the rule of providers. When one goes, or is another one from
// now on, whoever it let in is signed out.
func checkProvider(tx *Tx, before, after *api.OIDCProvider) *api.Error {
	if after == nil || before != nil && (after.Issuer != before.Issuer || after.ClientID != before.ClientID) {
		if err := signOutFrom(tx, before.Name); err != nil {
			return err
		}
	}
	if after == nil {
		return nil
	}
	if key := after.Credential(); key != "" && lacksSecret(tx, key) {
		return api.Invalid("client_secret", "is %s, which does not exist", key).Do("put it first: debvisor secret put %s", api.WrittenSecret(after.ClientSecret))
	}
	if before == nil && OIDCProviders.Len(tx) >= api.OIDCProvidersMax {
		return api.Errorf(api.CodeLimit, "%d providers exist", api.OIDCProvidersMax).Allow("at most %d", api.OIDCProvidersMax)
	}
	for _, g := range after.Grants {
		for _, r := range g.Roles {
			if err := wantRole(tx, "grants.roles", r, g.Tenants); err != nil {
				return err
			}
		}
		for _, t := range g.Tenants {
			if err := wantTenant(tx, t); err != nil {
				return err.At("grants.tenants")
			}
		}
	}
	return nil
}

// signOutFrom ends what lets people in who came from a provider, where that is
// not more than one entry may change.
func signOutFrom(tx *Tx, provider string) *api.Error {
	users, n := slices.Collect(Users.By(tx, "provider", provider)), 0
	for _, u := range users {
		for range Sessions.By(tx, "user", u.Name) {
			n++
		}
		for c := range Certificates.By(tx, "subject", u.Name) {
			if letsIn(c) {
				n++
			}
		}
	}
	if n > EverybodyMax {
		return api.Errorf(api.CodeConflict, "has let people in who have %d sessions and certificates", n).Allow("at most %d, which end with it", EverybodyMax).
			Do("sign everybody out first: debvisor user sign-out --all")
	}
	for _, u := range users {
		endSessions(tx, u.Name, "")
		revokeCertificates(tx, u.Name, "the provider of the user was changed")
	}
	return nil
}

// granted are names in the grants of a provider, each once.
func granted(o *api.OIDCProvider, names func(*api.OIDCGrant) []string) []string {
	var out []string
	for i := range o.Grants {
		out = append(out, names(&o.Grants[i])...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// keepsProvider refuses to make a user one of a provider, or another one: that
// is for those who sign in there.
func keepsProvider(before, after *api.User) *api.Error {
	was := &api.User{}
	if before != nil {
		was = before
	}
	if after.Provider == was.Provider && after.Subject == was.Subject {
		return nil
	}
	if was.Provider != "" {
		return api.Errorf(api.CodeConflict, "comes from provider %s", was.Provider).On(api.KindUser, after.Name).Do("take another name")
	}
	return api.Invalid("provider", "cannot be set").On(api.KindUser, after.Name).Allow("nothing: whoever signs in there becomes a user by that")
}

// SessionFederate is the body of session.federate.
type SessionFederate struct {
	Name     string    `json:"name"`
	Hash     string    `json:"hash"` // of the secret
	Expires  time.Time `json:"expires"`
	From     string    `json:"from,omitzero"`
	Agent    string    `json:"agent,omitzero"`
	Provider string    `json:"provider"`
	Revision uint64    `json:"revision"` // of the provider when it was asked
	User     string    `json:"user"`
	Subject  string    `json:"subject"`
	FullName string    `json:"full_name,omitzero"`
	Groups   []string  `json:"groups,omitzero"` // those that a grant names

	SecondFactor bool `json:"second_factor,omitzero"` // the provider says that there was one
}

// FederateSession lets somebody in whom a provider vouches for, as a user who is
// made or brought up to date by that.
var FederateSession = transition("session.federate", Sessions, func(tx *Tx, in SessionFederate) (*api.Session, *api.Error) {
	provider := OIDCProviders.Get(tx, in.Provider)
	if provider == nil || provider.Modified != in.Revision {
		return nil, api.Errorf(api.CodeUnauthenticated, "the provider was changed while it was asked").Do("sign in again")
	}
	grant := provider.Grant(in.Groups)
	if grant == nil {
		return nil, api.Errorf(api.CodeForbidden, "grants nothing to any of the user's groups").On(api.KindOIDC, in.Provider).Do("ask an administrator")
	}
	user := api.User{Meta: api.Meta{Name: in.User}, FullName: in.FullName, Roles: grant.Roles, Tenants: grant.Tenants, Provider: in.Provider, Subject: in.Subject}
	have := Users.Get(tx, in.User)
	switch {
	case have == nil && Users.Len(tx) >= api.UsersMax:
		return nil, api.Errorf(api.CodeLimit, "%d users exist", api.UsersMax).Allow("at most %d", api.UsersMax)
	case have != nil && (have.Provider != in.Provider || have.Subject != in.Subject):
		return nil, api.Errorf(api.CodeConflict, "is somebody else").On(api.KindUser, in.User).
			Do("an administrator can delete that user, or name another claim in username_claim of the provider")
	case have != nil && have.Disabled:
		return nil, api.Errorf(api.CodeUnauthenticated, "the user may not sign in").Do("ask an administrator")
	case have != nil:
		user = *have
		user.FullName, user.Roles, user.Tenants = cmp.Or(in.FullName, have.FullName), grant.Roles, grant.Tenants
	}
	if FactorRequired(tx, &user) && !in.SecondFactor {
		return nil, api.Errorf(api.CodeForbidden, "has to show a second factor, and provider %s says of none", in.Provider).On(api.KindUser, in.User).
			Do("have the provider ask for one, and say so in the claim amr")
	}
	s := api.Session{Meta: api.Meta{Name: in.Name}, User: in.User, Hash: in.Hash, Expires: in.Expires, From: in.From, Agent: in.Agent, SecondFactor: in.SecondFactor}
	if err := user.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindUser, in.User)
	}
	if have == nil || !slices.Equal(have.Roles, user.Roles) || !slices.Equal(have.Tenants, user.Tenants) || have.FullName != user.FullName {
		Users.put(tx, user)
		touchSessions(tx, in.User)
		touchCertificates(tx, in.User)
		touchKeys(tx, in.User)
	}
	recordSignIn(tx, in.User)
	return openSession(tx, s)
})

// touchSessions gives the sessions of a user a new revision: what was allowed
// before is asked about again.
func touchSessions(tx *Tx, user string) {
	for _, s := range slices.Collect(Sessions.By(tx, "user", user)) {
		Sessions.put(tx, *s)
	}
}

// openSession begins a session within the limits: the oldest of a user who has
// too many ends.
func openSession(tx *Tx, s api.Session) (*api.Session, *api.Error) {
	if err := s.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindSession, s.Name)
	}
	if left := s.Expires.Sub(tx.Time); left <= 0 || left > api.SessionLife+time.Minute {
		return nil, api.Invalid("expires", "is %v away", left.Round(time.Second)).Allow("up to %v", api.SessionLife).On(api.KindSession, s.Name)
	}
	if Sessions.Get(tx, s.Name) != nil {
		return nil, api.Errorf(api.CodeConflict, "exists already").On(api.KindSession, s.Name)
	}
	trimSessions(tx)
	mine := slices.Collect(Sessions.By(tx, "user", s.User))
	slices.SortFunc(mine, func(a, b *api.Session) int { return cmp.Compare(a.Created, b.Created) })
	for len(mine) >= api.SessionsPerUserMax {
		Sessions.delete(tx, mine[0].Name)
		mine = mine[1:]
	}
	if Sessions.Len(tx) >= api.SessionsMax {
		return nil, api.Errorf(api.CodeLimit, "%d sessions are open", api.SessionsMax).Do("end some, or wait until they expire")
	}
	return Sessions.put(tx, s), nil
}
