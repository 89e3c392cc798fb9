package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// checkUser is the rule of users. Who is gone or disabled has no session, and
// who is gone no password and no keys either, for the next user of that name.
func checkUser(tx *Tx, before, after *api.User) *api.Error {
	followUserEdit(tx, before, after)
	if after == nil {
		endSessions(tx, before.Name, "")
		revokeCertificates(tx, before.Name, "the user was deleted")
		Credentials.delete(tx, before.Name)
		Factors.delete(tx, before.Name)
		signIns.delete(tx, before.Name)
		dropKeys(tx, before.Name)
		dropOwn(tx, UserPrincipal(before.Name))
		return nil
	}
	if err := keepsProvider(before, after); err != nil {
		return err
	}
	if before != nil && before.Service != after.Service {
		return api.Invalid("service", "is fixed").Allow("%v", before.Service).Do("delete the user and make another one")
	}
	if before == nil && Users.Len(tx) >= api.UsersMax {
		return api.Errorf(api.CodeLimit, "%d users exist", api.UsersMax).Allow("at most %d", api.UsersMax)
	}
	for _, r := range after.Roles {
		if err := wantRole(tx, "roles", r, after.Tenants); err != nil {
			return err
		}
	}
	for _, t := range after.Tenants {
		if err := wantTenant(tx, t); err != nil {
			return err.At("tenants")
		}
	}
	touchCertificates(tx, after.Name)
	touchKeys(tx, after.Name)
	if after.Disabled {
		endSessions(tx, after.Name, "")
		return nil
	}
	touchSessions(tx, after.Name)
	return nil
}

// endSessions ends the sessions of a user but for one; empty: all.
func endSessions(tx *Tx, user, but string) {
	for _, s := range slices.Collect(Sessions.By(tx, "user", user)) {
		if s.Name != but {
			Sessions.delete(tx, s.Name)
		}
	}
}

// PasswordSet is the body of credential.password.
type PasswordSet struct {
	User  string `json:"user"`
	Hash  string `json:"hash"`           // Argon2id in the PHC string format
	Keep  string `json:"keep,omitzero"`  // name of the session that goes on; the user's others end
	First bool   `json:"first,omitzero"` // somebody else sets it: the user has to choose another one

	Revision uint64 `json:"revision,omitzero"` // of the user; 0: any
}

// SetPassword gives a user a password, and ends the sessions that were begun
// with the one before.
var SetPassword = effect("credential.password", func(tx *Tx, in PasswordSet) *api.Error {
	user := Users.Get(tx, in.User)
	if user == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, in.User)
	}
	if in.Revision != 0 && in.Revision != user.Modified {
		return Users.base.conflict(in.User, user.Modified, in.Revision)
	}
	if user.Provider != "" {
		return api.Errorf(api.CodeConflict, "signs in at %s, which has the password", user.Provider).On(api.KindUser, in.User).Do("set it there")
	}
	if err := wantNoService(user); err != nil {
		return err
	}
	c := api.Credential{Meta: api.Meta{Name: in.User}}
	if have := Credentials.Get(tx, in.User); have != nil {
		c = *have
	}
	c.Password, c.ChangedAt, c.First = in.Hash, tx.Time, in.First
	if err := c.Validate(); err != nil {
		return api.AsError(err).OnMissing(api.KindUser, in.User)
	}
	Credentials.put(tx, c)
	endSessions(tx, in.User, in.Keep)
	if kept := Sessions.Get(tx, in.Keep); kept != nil && kept.User == in.User && kept.First && !in.First {
		s := *kept
		s.First = false
		Sessions.put(tx, s)
	}
	return nil
}).forUsers()

// wantNoService refuses what only people have.
func wantNoService(u *api.User) *api.Error {
	if !u.Service {
		return nil
	}
	return api.Errorf(api.CodeConflict, "is a service account").On(api.KindUser, u.Name).Do("make a key for it: debvisor key create NAME --owner %s --role ROLE", u.Name)
}

// SessionBegin is the body of session.begin.
type SessionBegin struct {
	Name       string    `json:"name"`
	User       string    `json:"user"`
	Hash       string    `json:"hash"` // of the secret
	Expires    time.Time `json:"expires"`
	From       string    `json:"from,omitzero"`
	Agent      string    `json:"agent,omitzero"`
	Credential uint64    `json:"credential"` // revision of the credential that was checked

	Factor *FactorUse `json:"factor,omitzero"` // the code that was shown besides; it is used up
}

// BeginSession lets a user in whose password the leader has checked. It is
// refused if the password was changed meanwhile.
var BeginSession = transition("session.begin", Sessions, func(tx *Tx, in SessionBegin) (*api.Session, *api.Error) {
	s := api.Session{Meta: api.Meta{Name: in.Name}, User: in.User, Hash: in.Hash, Expires: in.Expires, From: in.From, Agent: in.Agent}
	if err := s.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindSession, in.Name)
	}
	user, credential := Users.Get(tx, in.User), Credentials.Get(tx, in.User)
	if user == nil || user.Disabled || user.Service || credential == nil || credential.Modified != in.Credential {
		return nil, api.Errorf(api.CodeUnauthenticated, "the user changed while the password was checked").Do("sign in again")
	}
	if s.First = credential.First; s.First && !tx.Time.Before(credential.ChangedAt.Add(api.FirstPasswordLife)) {
		return nil, api.Errorf(api.CodeUnauthenticated, "the first password has expired").Do("ask an administrator for another one")
	}
	var err *api.Error
	if s.SecondFactor, err = admitFactor(tx, in.User, in.Factor); err != nil {
		return nil, err
	}
	return openSession(tx, s)
})

// EndSession ends one session: its user signs out, or an admin wants it.
var EndSession = effect("session.end", func(tx *Tx, in Named) *api.Error {
	if Sessions.Get(tx, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSession, in.Name)
	}
	Sessions.delete(tx, in.Name)
	return nil
}).forUsers()

// EndSessions ends every session of a user and revokes the user's certificates.
var EndSessions = effect("session.end_all", func(tx *Tx, in Named) *api.Error {
	if Users.Get(tx, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, in.Name)
	}
	endSessions(tx, in.Name, "")
	revokeCertificates(tx, in.Name, "the user was signed out everywhere")
	return nil
}).forUsers()

// EverybodyMax bounds the rows that one session.end_everybody changes, so that
// its record in the journal fits a message between nodes.
const EverybodyMax = 2000

// Everybody is the body of session.end_everybody.
type Everybody struct {
	Through uint64 `json:"through"`       // what was made after this index of the log is left alone
	Keep    string `json:"keep,omitzero"` // session or certificate that goes on: the caller's, who has to ask again
}

// EndEverybody ends sessions of all users and revokes their certificates,
// EverybodyMax of them at most: whoever asks repeats it for as many as SignedIn
// counted at Through. Keys are not touched.
var EndEverybody = effect("session.end_everybody", func(tx *Tx, in Everybody) *api.Error {
	left := EverybodyMax
	for _, s := range slices.Collect(Sessions.All(tx)) {
		if s.Created > in.Through || s.Name == in.Keep {
			continue
		}
		if left--; left < 0 {
			return nil
		}
		Sessions.delete(tx, s.Name)
	}
	for _, c := range slices.Collect(Certificates.All(tx)) {
		if c.Created > in.Through || c.Name == in.Keep || !letsIn(c) {
			continue
		}
		if left--; left < 0 {
			return nil
		}
		revoked := *c
		revoked.RevokedAt, revoked.Reason = tx.Time, "everybody was signed out"
		Certificates.put(tx, revoked)
	}
	return nil
}).forUsers()

// letsIn reports whether a certificate is a user's that nobody has revoked.
func letsIn(c *api.Certificate) bool {
	return c.Role == api.CertificateUser && c.RevokedAt.IsZero()
}

// SignedIn counts the sessions and certificates that let users in.
func SignedIn(r Reader) int {
	count := 0
	for range Sessions.All(r) {
		count++
	}
	for c := range Certificates.All(r) {
		if letsIn(c) {
			count++
		}
	}
	return count
}

// SessionsTrim is the body of session.trim.
type SessionsTrim struct{}

// SessionsTrimMax is how many sessions one entry deletes because they have
// expired, so that its record in the journal fits a message between nodes.
const SessionsTrimMax = 2000

// TrimSessions deletes sessions that have expired, those that did so first, at
// most SessionsTrimMax: the rest goes with the next one.
var TrimSessions = effect("session.trim", func(tx *Tx, _ SessionsTrim) *api.Error {
	trimSessions(tx)
	return nil
})

func trimSessions(tx *Tx) {
	var old []string
	for s := range Sessions.Ordered(tx, "expires") {
		if tx.Time.Before(s.Expires) || len(old) == SessionsTrimMax {
			break
		}
		old = append(old, s.Name)
	}
	for _, name := range old {
		Sessions.delete(tx, name)
	}
}
