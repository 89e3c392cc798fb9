// Package signin lets people in: on the leader it checks a user's password and
// begins a session. All attempts of a cluster come to its leader, so that one
// place counts those who guess.
package signin

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"math"
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authn"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// Limits of signing in.
const (
	ChecksMax   = 2  // passwords that are checked at once: each takes 64 MiB and a processor
	WaitingMax  = 32 // attempts that wait for their turn; more are refused
	secretBytes = 32
)

// Cluster is what a Desk needs of this node's part in the cluster.
type Cluster interface {
	State() *fsm.FSM
	// Propose commits an entry and returns what became of it.
	Propose(ctx context.Context, e fsm.Entry) (fsm.Outcome, error)
	// Time is the time of the cluster, by which sessions end.
	Time() time.Time
}

// Attempt is what somebody shows who wants in.
type Attempt struct {
	User      string
	Password  string
	From      netip.Addr // the real peer
	Agent     string     // what the client calls itself
	Code      string     // of the second factor, where the user has one; may be empty
	RequestID string     // of the request; may be empty
	LDAP      string     // name of the LDAP provider that has the user; empty: a local user
}

// Session is what a user gets who was let in. The secret is kept nowhere.
type Session struct {
	Name    string
	Secret  string
	Expires time.Time
	First   bool // the user has to choose a password before anything else
	Enrol   bool // the user has to turn a second factor on before anything else

	SecondFactor bool // a code was shown as well

	User string // name of an LDAP user in the cluster
}

// Config is what a Desk is made of. Only Cluster is required.
type Config struct {
	Cluster Cluster
	OIDC    plugins.OIDC     // nil: nobody comes from a provider
	Sealer  Sealer           // nil: no second factor can be turned on or shown
	Cost    authn.Cost       // of the hash that stands for users who do not exist; zero: authn.DefaultCost
	Now     func() time.Time // by which those wait who guess; nil: time.Now
	Logger  hclog.Logger     // nil: no log
	LDAP    Directories      // nil: no LDAP user can sign in
}

// Desk is where a cluster's users sign in. It is used on the leader. It is safe
// for concurrent use.
type Desk struct {
	cfg       Config
	log       hclog.Logger
	addresses *authn.Backoff
	accounts  *authn.Backoff
	nobody    string // a hash that no password has, for users who do not exist
	waiting   chan struct{}
	checking  chan struct{}

	ldapAttempts inFlight // by provider
	ldapAccounts inFlight // by provider and subject
}

// New makes a Desk.
func New(c Config) (*Desk, error) {
	if c.Cluster == nil {
		return nil, errors.New("signing in needs a cluster")
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Cost == (authn.Cost{}) {
		c.Cost = authn.DefaultCost()
	}
	return &Desk{cfg: c, log: c.Logger.Named("signin"), addresses: authn.NewBackoff(), accounts: authn.NewBackoff(),
		nobody: authn.NobodysHash(c.Cost), waiting: make(chan struct{}, WaitingMax), checking: make(chan struct{}, ChecksMax)}, nil
}

// SignIn checks the password and begins a session. Whoever guesses waits: each
// address, and each account but for addresses from which its user is signed in,
// so that nobody can lock a user out of where the user works. A user who does
// not exist, is disabled or has no password gets the answer of a wrong
// password, and waits as long for it. Whoever shows the right password of a
// user with a second factor and no code is asked for one, which counts neither
// way; a wrong code counts as a wrong password. It blocks for the check, which
// takes about a tenth of a second and its turn.
func (d *Desk) SignIn(ctx context.Context, a Attempt) (*Session, error) {
	if a.LDAP != "" {
		return d.signInLDAP(ctx, a)
	}
	from := network(a.From)
	if err := d.hear(&a, from); err != nil {
		return nil, err
	}
	leave, err := d.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	if err := d.hear(&a, from); err != nil { // others were heard meanwhile
		return nil, err
	}
	view := d.cfg.Cluster.State().Read()
	user, credential := fsm.Users.Get(view, a.User), fsm.Credentials.Get(view, a.User)
	hash := d.nobody
	if credential != nil {
		hash = credential.Password
	}
	fits := authn.CheckPassword(a.Password, hash)
	if !fits || user == nil || user.Disabled || credential == nil || !allowedFrom(user, a.From) {
		d.failed(&a, user != nil)
		return nil, api.Errorf(api.CodeUnauthenticated, "incorrect username or password").
			Do("check both, or ask an administrator to reset the password")
	}
	use, err := d.checkFactor(view, &a)
	if err != nil {
		return nil, err
	}
	d.succeeded(&a)
	s, err := d.begin(ctx, &a, credential, use)
	if err == nil {
		s.Enrol = use == nil && fsm.FactorRequired(view, user)
	}
	return s, err
}

// failed counts a failure of the address, and of the account if it exists.
func (d *Desk) failed(a *Attempt, exists bool) {
	d.addresses.Failed(network(a.From), d.cfg.Now())
	if exists {
		d.accounts.Failed(a.User, d.cfg.Now())
	}
	d.log.Info("sign-in rejected", "from", a.From, "request", a.RequestID)
}

func (d *Desk) succeeded(a *Attempt) {
	d.addresses.Succeeded(network(a.From))
	if !d.known(a) { // who was heard in spite of guessers elsewhere does not set them free
		d.accounts.Succeeded(a.User)
	}
}

// hear refuses whoever has to wait.
func (d *Desk) hear(a *Attempt, from string) error {
	now := d.cfg.Now()
	wait := d.addresses.Wait(from, now)
	if !d.known(a) {
		wait = max(wait, d.accounts.Wait(a.User, now))
	}
	if wait == 0 {
		return nil
	}
	e := api.Errorf(api.CodeLimit, "too many failed sign-in attempts").Allow("next attempt in %v", wait.Round(time.Second)).
		Do("wait, then try again")
	e.RetryAfter = int(math.Ceil(wait.Seconds()))
	return e
}

// known reports whether the user is signed in from that address.
func (d *Desk) known(a *Attempt) bool {
	for s := range fsm.Sessions.By(d.cfg.Cluster.State().Read(), "user", a.User) {
		if s.From == a.From.String() {
			return true
		}
	}
	return false
}

// enter waits for a turn to check a password.
func (d *Desk) enter(ctx context.Context) (leave func(), err error) {
	select {
	case d.waiting <- struct{}{}:
	default:
		return nil, api.Errorf(api.CodeLimit, "too many concurrent sign-ins").Allow("%d", WaitingMax).Do("retry shortly")
	}
	defer func() { <-d.waiting }()
	select {
	case d.checking <- struct{}{}:
		return func() { <-d.checking }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (d *Desk) begin(ctx context.Context, a *Attempt, credential *api.Credential, use *fsm.FactorUse) (*Session, error) {
	s := d.newSession()
	s.First, s.SecondFactor = credential.First, use != nil
	return d.open(ctx, s, visit{a.User, a.From, a.RequestID}, fsm.BeginSession.Entry(fsm.SessionBegin{Name: s.Name, User: a.User, Hash: hashOf(s), Expires: s.Expires,
		From: a.From.String(), Agent: a.Agent, Credential: credential.Modified, Factor: use}))
}

// newSession is a session that nobody has begun yet.
func (d *Desk) newSession() *Session {
	raw := make([]byte, secretBytes)
	_, _ = rand.Read(raw) // never fails: the program ends instead
	return &Session{Name: "s-" + strings.ToLower(rand.Text())[:16], Expires: d.cfg.Cluster.Time().Add(api.SessionLife).UTC().Truncate(time.Second),
		Secret: strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(raw))}
}

// hashOf is what the cluster keeps of the secret.
func hashOf(s *Session) string {
	sum := sha256.Sum256([]byte(s.Secret))
	return hex.EncodeToString(sum[:])
}

// visit is who signs in, and how the journal finds that.
type visit struct {
	user      string
	from      netip.Addr
	requestID string
}

// attemptIDLength is of what tells the sessions apart that requests with the same ID
// begin: each has a secret of its own, which is shown once.
const attemptIDLength = 8

// open begins a session by an entry in its user's name.
func (d *Desk) open(ctx context.Context, s *Session, v visit, e fsm.Entry) (*Session, error) {
	e.By = fsm.UserPrincipal(v.user)
	if v.from.IsValid() {
		e.Origin = &api.Origin{From: v.from.String()}
	}
	if v.requestID != "" {
		e.RequestID = v.requestID + "/" + strings.ToLower(rand.Text()[:attemptIDLength])
	}
	out, err := d.cfg.Cluster.Propose(ctx, e)
	if err == nil && out.Err != nil {
		err = out.Err
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

func allowedFrom(u *api.User, from netip.Addr) bool {
	if len(u.Addresses) == 0 {
		return true
	}
	for _, text := range u.Addresses {
		if network, err := netip.ParsePrefix(text); err == nil && network.Contains(from) {
			return true
		}
	}
	return false
}

// network is under what an address is counted: one host may have all of an
// IPv6 network.
func network(from netip.Addr) string {
	if from.Is6() {
		if p, err := from.Prefix(64); err == nil {
			return p.String()
		}
	}
	return from.String()
}
