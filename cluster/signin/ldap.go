package signin

import (
	"context"
	"errors"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/ldap/lib/directory"
)

// ldapAttemptsMax bounds the concurrent sign-ins at one provider. They never wait in the queue of local users.
const ldapAttemptsMax = 32

// Directories connects to the directories of LDAP providers.
type Directories interface {
	// Use calls use with a connection, and returns its error or that of connecting.
	Use(ctx context.Context, p *api.LDAPProvider, use func(*directory.Conn) error) error
}

// signInLDAP counts failures against the directory entry, however its name was spelled. An outage counts against nobody.
func (d *Desk) signInLDAP(ctx context.Context, a Attempt) (*Session, error) {
	provider := a.LDAP
	login := a.User
	a.User = ""
	if err := d.hear(&a, network(a.From)); err != nil {
		return nil, err
	}
	in := fsm.LDAPSessionBegin{Provider: provider, From: a.From.String(), Agent: a.Agent}
	err := d.useDirectory(ctx, provider, &a, func(p *api.LDAPProvider, c *directory.Conn) error {
		in.Revision = p.Modified
		return d.authenticate(c, login, &a, &in)
	})
	if errors.Is(err, directory.ErrPasswordExpired) {
		err = api.Errorf(api.CodeUnauthenticated, "your password must be changed").On(api.KindLDAP, provider).
			Do("change it in the directory, e.g. by signing in to Windows, and then sign in again")
	}
	if errors.Is(err, directory.ErrRejected) {
		err = api.Errorf(api.CodeUnauthenticated, "incorrect username or password").On(api.KindLDAP, provider).
			Do("check both, or ask an administrator to [[run: %s|test the directory]]", cmdline.New("ldap test %s USER", provider))
	}
	if err != nil {
		return nil, err
	}
	s := d.newSession()
	s.SecondFactor = in.Factor != nil
	in.Name = s.Name
	in.Hash = hashOf(s)
	in.Expires = s.Expires
	if _, err := d.open(ctx, s, visit{in.User, a.From, a.RequestID}, fsm.BeginLDAPSession.Entry(in)); err != nil {
		return nil, err
	}
	view := d.cfg.Cluster.State().Read()
	user := fsm.Users.Get(view, in.User)
	s.Enrol = !s.SecondFactor && user != nil && fsm.FactorRequired(view, user)
	s.User = in.User
	return s, nil
}

// authenticate checks the password, the groups and the MFA code, and fills in the user of the entry.
func (d *Desk) authenticate(c *directory.Conn, login string, a *Attempt, in *fsm.LDAPSessionBegin) error {
	found, err := c.Find(login)
	if err != nil {
		return d.countRejection(a, err)
	}
	defer d.ldapAccounts.lock(in.Provider + "/" + found.ID)()
	view := d.cfg.Cluster.State().Read()
	user := fsm.LDAPUser(view, in.Provider, found.ID)
	a.User = api.LDAPProviderPrefix + in.Provider + "/" + found.ID
	if user != nil {
		a.User = user.Name
	}
	if err := d.bind(c, found, a); err != nil {
		return err
	}
	if user != nil && (fsm.DisabledByAdmin(view, user) || !allowedFrom(user, a.From)) {
		return d.countRejection(a, directory.ErrRejected)
	}
	m, err := c.Membership(found)
	if err != nil {
		return err
	}
	if m.Grant < 0 {
		return api.Errorf(api.CodeForbidden, "has no grant for any of your groups").On(api.KindLDAP, in.Provider).
			Do("ask an administrator to [[run: %s|test the directory]]", cmdline.New("ldap test %s USER", in.Provider))
	}
	in.Factor, err = d.checkFactor(view, a)
	if err != nil {
		return err
	}
	d.succeeded(a)
	in.User = LDAPUserName(view, in.Provider, found.ID, found.Login)
	in.Subject = found.ID
	in.Member = fsm.LDAPMember{FullName: found.FullName, Grant: m.Grant, Entry: m.Entry}
	return nil
}

// bind checks a password. The caller holds the lock of the account, so that parallel guesses cannot outrun the backoff.
func (d *Desk) bind(c *directory.Conn, found *directory.User, a *Attempt) error {
	if err := d.hear(a, network(a.From)); err != nil {
		return err
	}
	err := c.CheckPassword(found, a.Password)
	if err == nil && found.DisabledBy != "" {
		err = directory.ErrRejected
	}
	return d.countRejection(a, err)
}

func (d *Desk) countRejection(a *Attempt, err error) error {
	if errors.Is(err, directory.ErrRejected) {
		d.failed(a, a.User != "")
	}
	return err
}

// checkLDAPPassword is checkPassword for an LDAP user.
func (d *Desk) checkLDAPPassword(ctx context.Context, user *api.User, a *Attempt) error {
	err := d.useDirectory(ctx, user.LDAPProvider(), a, func(p *api.LDAPProvider, c *directory.Conn) error {
		found, err := c.FindID(user.Subject)
		if err != nil {
			return d.countRejection(a, err)
		}
		defer d.ldapAccounts.lock(p.Name + "/" + found.ID)()
		return d.bind(c, found, a)
	})
	if errors.Is(err, directory.ErrRejected) {
		return api.Errorf(api.CodeUnauthenticated, "the current password is incorrect").At("password")
	}
	return err
}

// useDirectory logs the details of an outage, and keeps them from the unauthenticated client.
func (d *Desk) useDirectory(ctx context.Context, name string, a *Attempt, use func(*api.LDAPProvider, *directory.Conn) error) error {
	p := fsm.LDAPProviders.Get(d.cfg.Cluster.State().Read(), name)
	switch {
	case p == nil:
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindLDAP, name).Do("ask an administrator for the provider's name")
	case d.cfg.LDAP == nil:
		return api.Errorf(api.CodeUnavailable, "LDAP sign-in is not available on the leader")
	}
	_, attempts := d.ldapAttempts.enter(name)
	defer d.ldapAttempts.leave(name)
	if attempts > ldapAttemptsMax {
		return api.Errorf(api.CodeLimit, "too many concurrent sign-ins").On(api.KindLDAP, name).Allow("%d", ldapAttemptsMax).Do("retry shortly")
	}
	ctx, cancel := context.WithTimeout(ctx, directory.SignInTimeout)
	defer cancel()
	err := d.cfg.LDAP.Use(ctx, p, func(c *directory.Conn) error { return use(p, c) })
	if !directory.IsOutage(err) {
		return err
	}
	d.log.Warn("LDAP sign-in failed", "provider", name, "request", a.RequestID, "error", err)
	return api.Errorf(api.CodeUnavailable, "the directory is unreachable or misconfigured").On(api.KindLDAP, name).
		Do("retry, or ask an administrator to [[run: %s|test the directory]]", cmdline.New("ldap test %s USER", name))
}

// inFlight counts the running attempts for each key, and gives them a common lock. The zero value is ready for use.
type inFlight struct {
	mu   sync.Mutex // guards keys and their counts
	keys map[string]*attempts
}

type attempts struct {
	turn  sync.Mutex
	count int
}

func (f *inFlight) enter(key string) (turn *sync.Mutex, count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.keys == nil {
		f.keys = map[string]*attempts{}
	}
	if f.keys[key] == nil {
		f.keys[key] = &attempts{}
	}
	f.keys[key].count++
	return &f.keys[key].turn, f.keys[key].count
}

func (f *inFlight) leave(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys[key].count--
	if f.keys[key].count == 0 {
		delete(f.keys, key)
	}
}

func (f *inFlight) lock(key string) (unlock func()) {
	turn, _ := f.enter(key)
	turn.Lock()
	return func() {
		turn.Unlock()
		f.leave(key)
	}
}
