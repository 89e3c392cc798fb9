package httpd

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	keyPrefix    = "dvk_"
	secretLength = 52 // 32 random bytes in base32 without padding
	// keyProtocol carries the key where a browser opens a WebSocket, since it
	// can set no other header: as the subprotocol keyProtocol+KEY, beside
	// streamProtocol, which is the one that is agreed on.
	keyProtocol    = "debvisor.key."
	streamProtocol = "debvisor"
)

// principal is who asks: a key, or a user who is signed in.
type principal struct {
	name    string // of the API key or user; empty: nobody
	by      string // as the journal names it
	roles   []string
	tenants []string // in which the roles count; empty: everywhere
	owner   *owner   // whom the key belongs to; nil: nobody, or no key
	key     *api.APIKey
	hash    string // of the secret that the key came with, which may end before the key
	auth    fsm.Auth
	cookie  bool      // a browser sent the session or key by itself
	csrf    string    // what its changes must carry then
	first   bool      // a user who has to choose a password before anything else
	enrol   bool      // a user who has to turn a second factor on before anything else
	factor  bool      // a second factor was shown
	shown   fsm.Shown // secret of the key or session; empty: a certificate, or a ticket

	region *api.Region // the peer whose user this is; nil: a user of this cluster
}

// owner is the user or service account that a key belongs to. What the key may
// do its owner must be allowed as well.
type owner struct {
	name  string
	roles []string
}

// principalOfKey is the caller with a key that is good now and here, and that a secret
// with that hash opens.
func (x *exchange) principalOfKey(view *fsm.View, key *api.APIKey, hash string) (principal, error) {
	if !live(key, x.now()) || !key.OpenedBy(hash, x.now()) {
		return principal{}, badKey()
	}
	if !x.from(key) {
		x.suspect = fsm.KeyPrincipal(key.Name)
		return principal{}, api.Errorf(api.CodeForbidden, "the key may not be used from this address").On(api.KindAPIKey, key.Name).
			Do("use it from one of its allowed networks")
	}
	p := principal{key: key, hash: hash, name: key.Name, by: fsm.KeyPrincipal(key.Name), roles: []string{key.Role}, tenants: key.Tenants, auth: fsm.Auth{Key: key.Name, Revision: key.Modified}}
	if key.Owner == "" {
		return p, nil
	}
	user := fsm.Users.Get(view, key.Owner)
	if user == nil || user.Disabled {
		return principal{}, badKey()
	}
	if err := x.checkSignIn(view, user); err != nil {
		return principal{}, err
	}
	if len(user.Addresses) > 0 && !within(x.peer(), user.Addresses) {
		x.suspect = fsm.KeyPrincipal(key.Name)
		return principal{}, api.Errorf(api.CodeForbidden, "the key's owner may not connect from this address").On(api.KindUser, user.Name)
	}
	if fsm.FactorRequired(view, user) && fsm.FactorOf(view, user.Name) == nil {
		return principal{}, mustEnrol()
	}
	common, ok := fsm.CommonTenants(key.Tenants, user.Tenants)
	if !ok {
		return principal{}, api.Errorf(api.CodeForbidden, "the key has no tenant in common with its owner %s", user.Name).
			On(api.KindAPIKey, key.Name).
			Do("create another key")
	}
	p.tenants, p.owner = common, &owner{name: user.Name, roles: user.Roles}
	return p, nil
}

// checkSignIn refuses the keys and certificates of an OIDC user who has not signed in for too long. user may be nil.
func (x *exchange) checkSignIn(view *fsm.View, user *api.User) error {
	if !fsm.SignInOverdue(view, user, x.now()) {
		return nil
	}
	return api.Errorf(api.CodeUnauthenticated, "has not signed in for 30 days, so the user's API keys and certificates are suspended").
		On(api.KindUser, user.Name).
		Do("sign in with provider %s[[, in the panel or with: %s]]; for automation, use a key of a service account", user.Provider,
			cmdline.New("login --oidc %s", user.Provider))
}

// admin reports whether no rule stands in the caller's way.
func (p principal) admin() bool {
	return len(p.tenants) == 0 && p.has(api.RoleAdmin)
}

// has reports whether the caller has a role, and whom it acts for as well.
func (p principal) has(role string) bool {
	return slices.Contains(p.roles, role) && (p.owner == nil || slices.Contains(p.owner.roles, role))
}

func badKey() *api.Error {
	return api.Errorf(api.CodeUnauthenticated, "no valid API key or session").
		Do("send Authorization: Bearer dvk_NAME_SECRET with a key that is neither expired nor revoked, or sign in")
}

// authenticate finds out who asks. The key is looked up by the hash of its
// secret, which costs the same for every key and leaks nothing of others.
func (x *exchange) authenticate() (err error) {
	if x.inProcess {
		return nil
	}
	if x.fromPeer() {
		x.who, err = x.peerPrincipal(x.s.cfg.Cluster.State().Read())
		return err
	}
	given, how, err := givenCredential(x.r)
	if errors.Is(err, errNoCredential) {
		if known, refused := x.certified(); known {
			return refused
		}
		err = badKey()
	}
	if err != nil {
		return err
	}
	if how == fromCookie && x.nodeOrigin() && !x.sameOrigin() {
		return api.Errorf(api.CodeForbidden, "cookies are not accepted from another node's panel").Do("send a token as Authorization: Bearer")
	}
	if how == fromProtocol && !x.ownOrigin() && !x.nodeOrigin() {
		return foreignOrigin("open streams")
	}
	if name, hash, ok := cutCredential(given, sessionPrefix); ok {
		x.doubtful = true
		err := x.resume(name, hash, how)
		x.who.shown = secretOf(given)
		return err
	}
	name, hash, ok := cutCredential(given, keyPrefix)
	if !ok {
		return badKey()
	}
	x.doubtful = true
	view := x.s.cfg.Cluster.State().Read()
	for key := range fsm.APIKeys.By(view, "hash", hash) {
		if subtle.ConstantTimeCompare([]byte(key.Name), []byte(name)) == 1 && key.OpenedBy(hash, x.now()) && live(key, x.now()) {
			if x.who, err = x.principalOfKey(view, key, hash); err != nil {
				return err
			}
			x.who.shown = secretOf(given)
			x.warnOfEnd(key)
			if err := x.heedCookie(how, hash); err != nil {
				return err
			}
			x.noteUse(view, key.Name)
			return nil
		}
	}
	return x.unknownCredential()
}

// unknownCredential refuses a key or session that this node does not know.
// Right after its start a node may not know one that is good.
func (x *exchange) unknownCredential() error {
	if x.s.cfg.LeaderContact() > StaleLimit {
		return api.Errorf(api.CodeUnavailable, "this node has lost contact with the leader and cannot verify the key").
			Do("use another node, or try again in a moment[[; to manage its VMs without a leader, run on the node: %s]]",
				cmdline.New("local vm list"))
	}
	return badKey()
}

// secretOf is the secret of a credential that cutCredential has taken apart.
func secretOf(given string) fsm.Shown { return fsm.Shown(given[len(given)-secretLength:]) }

// cutCredential takes PREFIX NAME_SECRET apart. Only the hash of the secret is
// used from then on, but for the proof that the leader asks for.
func cutCredential(given, prefix string) (name, hash string, ok bool) {
	rest, ok := strings.CutPrefix(given, prefix)
	cut := strings.LastIndexByte(rest, '_')
	if !ok || cut < 1 || len(rest)-cut-1 != secretLength || cut > api.NameLengthMax {
		return "", "", false
	}
	return rest[:cut], HashSecret(rest[cut+1:]), true
}

// from reports whether the key may be used from where the request came.
func (x *exchange) from(key *api.APIKey) bool {
	if len(key.Addresses) == 0 {
		return true
	}
	return within(x.peer(), key.Addresses)
}

// within reports whether one of the networks contains the address.
func within(peer netip.Addr, networks []string) bool {
	return slices.ContainsFunc(networks, func(text string) bool {
		network, err := netip.ParsePrefix(text)
		return err == nil && network.Contains(peer)
	})
}

// headerKeyExpires says when the key of the request ends, in its last days.
const headerKeyExpires = "X-Debvisor-Key-Expires"

func (x *exchange) warnOfEnd(key *api.APIKey) {
	if key.Ends(x.now()) {
		x.w.Header().Set(headerKeyExpires, key.Expires.UTC().Format(time.RFC3339))
	}
}

func live(key *api.APIKey, now time.Time) bool {
	return key.Expires.IsZero() || now.Before(key.Expires)
}

// carrier is how a credential came with a request.
type carrier int

const (
	fromHeader   carrier = iota // Authorization
	fromProtocol                // a WebSocket's subprotocol, set by a page
	fromCookie                  // a cookie, which a browser sends by itself
)

// givenCredential is the key or session that the request carries, and how. A
// header goes before a subprotocol, and that before a cookie.
func givenCredential(r *http.Request) (given string, how carrier, err error) {
	switch values := r.Header.Values("Authorization"); len(values) {
	case 0:
	case 1:
		scheme, rest, ok := strings.Cut(values[0], " ")
		if !ok || !strings.EqualFold(scheme, "Bearer") {
			return "", fromHeader, badKey()
		}
		return rest, fromHeader, nil
	default:
		return "", fromHeader, badKey()
	}
	for _, line := range r.Header.Values("Sec-WebSocket-Protocol") {
		for p := range strings.SplitSeq(line, ",") {
			if key, ok := strings.CutPrefix(strings.TrimSpace(p), keyProtocol); ok {
				return key, fromProtocol, nil
			}
		}
	}
	if cookies := r.CookiesNamed(sessionCookie); len(cookies) == 1 {
		return cookies[0].Value, fromCookie, nil
	}
	return "", fromHeader, errNoCredential
}

var errNoCredential = errors.New("the request has no credentials")

// stillIn reports whether the key or session that the request came with is
// still good in a view.
func (x *exchange) stillIn(view *fsm.View) error {
	auth := x.who.auth
	switch {
	case x.who.region != nil:
		return x.peerStillIn(view)
	case auth.Session != "":
		s := fsm.Sessions.Get(view, auth.Session)
		if s == nil || !x.now().Before(s.Expires) {
			return badKey()
		}
		if s.Modified != auth.Revision {
			if err := x.asBefore(view, s); err != nil {
				return err
			}
		}
		if user := fsm.Users.Get(view, s.User); user == nil || !s.SecondFactor && !x.who.enrol && fsm.FactorRequired(view, user) { // who has to enrol was let in for that
			return mustEnrol()
		}
	case auth.Certificate != "":
		if c := fsm.Certificates.Get(view, auth.Certificate); c == nil || c.Modified != auth.Revision || !c.Good(x.now()) {
			return badKey()
		}
		return x.checkSignIn(view, fsm.Users.Get(view, x.who.name))
	case auth.Key != "":
		key := fsm.APIKeys.Get(view, auth.Key)
		if key == nil || !live(key, x.now()) || !key.OpenedBy(x.who.hash, x.now()) {
			return badKey()
		}
		if key.Modified != auth.Revision {
			return x.keyAsBefore(view, key)
		}
		if key.Owner != "" {
			return x.checkSignIn(view, fsm.Users.Get(view, key.Owner))
		}
	}
	return nil
}

// stillMay is stillIn for what goes on after its beginning: what the rules say of the
// caller and of the object may change, and neither the key nor the session tells.
func (x *exchange) stillMay(view *fsm.View) error {
	if err := x.stillIn(view); err != nil {
		return err
	}
	return x.permit()
}

// keyAsBefore takes up a key that has another revision than when the request
// came, since it has another secret or its owner was changed, if the secret that it
// came with still opens it and both may do the same as before.
func (x *exchange) keyAsBefore(view *fsm.View, key *api.APIKey) error {
	now, err := x.principalOfKey(view, key, x.who.hash)
	if err != nil {
		return err
	}
	was := x.who
	if was.key == nil || key.ID != was.key.ID || key.Owner != was.key.Owner ||
		!slices.Equal(now.roles, was.roles) || !slices.Equal(now.tenants, was.tenants) || (now.owner == nil) != (was.owner == nil) {
		return badKey()
	}
	if now.owner != nil && !slices.Equal(now.owner.roles, was.owner.roles) {
		return badKey()
	}
	now.cookie, now.csrf, now.shown = was.cookie, was.csrf, was.shown
	x.who = now
	return nil
}

// asBefore takes up a session that was changed since the request came, such as
// by the one before it which this node had not heard of yet, if it says the same
// of its user.
func (x *exchange) asBefore(view *fsm.View, s *api.Session) error {
	now, err := x.principalOfSession(view, s)
	if err != nil {
		return err
	}
	was := x.who
	if now.name != was.name || now.first != was.first || now.enrol != was.enrol || now.factor != was.factor ||
		!slices.Equal(now.roles, was.roles) || !slices.Equal(now.tenants, was.tenants) {
		return badKey()
	}
	x.who.auth = now.auth
	return nil
}

// keyWatch closes when the row of the key or session changes.
func (x *exchange) keyWatch(view *fsm.View) <-chan struct{} {
	if x.who.auth.Session != "" {
		return fsm.Sessions.WatchKey(view, x.who.auth.Session)
	}
	if x.who.auth.Certificate != "" {
		return fsm.Certificates.WatchKey(view, x.who.auth.Certificate)
	}
	return fsm.APIKeys.WatchKey(view, x.who.auth.Key)
}

// upgrade reports whether the request asks for a WebSocket.
func upgrade(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// checkOrigin refuses a WebSocket that a foreign page opens. A program sends
// no Origin, and has shown a key that no page can send by itself.
func (x *exchange) checkOrigin() error {
	if x.r.Header.Get("Origin") == "" && len(x.r.Header.Values("Origin")) == 0 || x.ownOrigin() || !x.who.cookie && x.nodeOrigin() {
		return nil
	}
	return withStatus(http.StatusForbidden, foreignOrigin("open streams"))
}
