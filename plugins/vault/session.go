package vault

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	vaultapi "github.com/hashicorp/vault/api"

	"github.com/debvisor/debvisor/api"
)

const (
	renewAgain  = 30 * time.Second // that a token which could not be renewed is used before that is tried again
	signInAgain = time.Minute      // that a token which reads nothing is kept: it is most likely the policy's doing
)

// session is a token and how long it is good for.
type session struct {
	token     string
	own       bool // it was given to this node, by signing in
	renewable bool
	renewAt   time.Time // zero: never
	until     time.Time // zero: for ever
	since     time.Time
	role      string // the name of its AppRole, if the secret ID can be looked up there

	// These are known of a configured token.
	periodic bool
	fullTTL  time.Duration // that a renewal grants, until the token nears its maximum TTL
	ends     time.Time     // by its explicit maximum TTL; zero: it has none
}

// token makes sure that the client has a token that is good, other than bad. It
// reports whether that is too new to be replaced.
func (s *Store) token(ctx context.Context, bad string) (token string, fresh bool, err error) {
	if err := take(ctx, s.gate); err != nil {
		return "", false, s.fail(api.CodeUnavailable, "timed out")
	}
	defer func() { <-s.gate }()
	if s.keep(ctx, bad) {
		return s.session.token, s.now().Sub(s.session.since) < signInAgain, nil
	}
	if s.session.own {
		_ = s.revoke(ctx) // it ends by itself, too
	}
	s.session = session{}
	s.client.ClearToken()
	next, err := s.signIn(ctx, bad)
	if err != nil {
		return "", false, err
	}
	next.since = s.now()
	s.session = next
	s.client.SetToken(next.token)
	return next.token, true, nil
}

// revoke ends the token of the client.
func (s *Store) revoke(ctx context.Context) error {
	_, err := s.client.Logical().WriteWithContext(ctx, "auth/token/revoke-self", nil)
	return err
}

// keep reports whether the token can be used further, and renews it in time.
func (s *Store) keep(ctx context.Context, bad string) bool {
	have, now := &s.session, s.now()
	switch {
	case have.token == "" || have.token == bad || !have.until.IsZero() && !now.Before(have.until):
		return false
	case have.renewAt.IsZero() || now.Before(have.renewAt):
		return true
	case !have.renewable:
		return !have.own // somebody else's is good while it lasts
	}
	answer, err := s.client.Auth().Token().RenewSelfWithContext(ctx, 0)
	if err != nil {
		if code := api.CodeOf(s.problem(err)); code != api.CodeUnavailable {
			return false
		}
		have.renewAt = now.Add(renewAgain) // it is still good
		return true
	}
	next, err := s.granted(answer)
	if err != nil || next.token != have.token {
		return false
	}
	next.own, next.since = have.own, have.since
	*have = next
	return true
}

// signIn proves this node to the store.
func (s *Store) signIn(ctx context.Context, bad string) (session, error) {
	credential, err := s.credential(ctx)
	if err != nil {
		return session{}, err
	}
	s.breaker.useCredential(credential)
	text := strings.TrimSpace(string(credential))
	if text == "" || len(text) > credentialMax || strings.ContainsFunc(text, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return session{}, s.fail(api.CodeInvalid, "this node's credential is not a valid token, secret ID or JWT").
			Allow("1 to %d printable characters", credentialMax)
	}
	auth := &s.row.Auth
	var body map[string]any
	switch auth.Method {
	case api.StoreAuthToken:
		return s.lookUp(ctx, text, bad)
	case api.StoreAuthAppRole:
		body = map[string]any{"role_id": auth.Role, "secret_id": text}
	default:
		body = map[string]any{"role": auth.Role, "jwt": text}
	}
	answer, err := s.anonymous.Logical().WriteWithContext(ctx, "auth/"+auth.MountPath()+"/login", body)
	if err != nil {
		return session{}, s.refused(err)
	}
	next, err := s.granted(answer)
	next.own = true
	return next, err
}

// wrongSecretID is what Vault says to one, which 1.13.1 does with a status of 500,
// as if the trouble were its own.
const wrongSecretID = "invalid secret id"

// refused is why somebody is not let in. It is tried no oftener than what fails.
func (s *Store) refused(err error) error {
	var status *vaultapi.ResponseError
	if errors.As(err, &status) && (status.StatusCode == 400 || status.StatusCode == 403 || status.StatusCode == 404 || slices.Contains(status.Errors, wrongSecretID)) {
		return &loginError{s.fail(api.CodeForbidden, "rejected this node's credential (HTTP %d)", status.StatusCode).
			Do("check the method, mount and role in the store's auth, the credential's expiry, and the store's log")}
	}
	return s.problem(err)
}

// loginError is a refusal to let this node in.
type loginError struct{ problem *api.Error }

// Error implements error.
func (l *loginError) Error() string { return l.problem.Error() }

// Unwrap implements the interface of package errors.
func (l *loginError) Unwrap() error { return l.problem }

// lookUp takes a token of somebody else and asks how long it is good for.
func (s *Store) lookUp(ctx context.Context, token, bad string) (session, error) {
	if token == bad {
		return session{}, s.refused(&vaultapi.ResponseError{StatusCode: 403})
	}
	s.client.SetToken(token)
	answer, err := s.client.Auth().Token().LookupSelfWithContext(ctx)
	if err != nil {
		return session{}, s.refused(err)
	}
	if answer == nil {
		return session{}, s.nonsense("no token information")
	}
	seconds, ok := number(answer.Data["ttl"])
	if !ok || seconds < 0 || seconds > leaseMax {
		return session{}, s.nonsense("a token with an invalid TTL")
	}
	renewable, _ := answer.Data["renewable"].(bool)
	if seconds == 0 && answer.Data["expire_time"] != nil { // less than a second is left
		return session{}, s.refused(&vaultapi.ResponseError{StatusCode: 403})
	}
	span := func(field string) time.Duration {
		n, _ := number(answer.Data[field])
		return time.Duration(min(max(n, 0), leaseMax)) * time.Second
	}
	found := session{token: token, renewable: renewable, periodic: span("period") > 0, fullTTL: span("creation_ttl")}
	if created, ok := number(answer.Data["creation_time"]); ok && span("explicit_max_ttl") > 0 {
		found.ends = time.Unix(created, 0).Add(span("explicit_max_ttl"))
	}
	return s.lasting(found, seconds), nil
}

// granted is the token that an answer gives.
func (s *Store) granted(answer *vaultapi.Secret) (session, error) {
	if answer == nil || answer.Auth == nil {
		return session{}, s.nonsense("no token")
	}
	token := answer.Auth.ClientToken
	if token == "" || len(token) > tokenBytesMax || strings.ContainsFunc(token, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return session{}, s.nonsense("an invalid token")
	}
	if n := answer.Auth.LeaseDuration; n < 0 || n > leaseMax {
		return session{}, s.nonsense("a token with an invalid TTL")
	}
	next := session{token: token, renewable: answer.Auth.Renewable}
	if role := answer.Auth.Metadata["role_name"]; roleName().MatchString(role) {
		next.role = role
	}
	return s.lasting(next, int64(answer.Auth.LeaseDuration)), nil
}

// lasting says until when a token is good, and renews it after two thirds of
// that. 0 seconds stand for no end.
func (s *Store) lasting(one session, seconds int64) session {
	if seconds == 0 {
		return one
	}
	life, now := time.Duration(seconds)*time.Second, s.now()
	one.renewAt, one.until = now.Add(life*2/3), now.Add(life)
	return one
}
