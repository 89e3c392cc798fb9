package vault

import (
	"cmp"
	"context"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Bounds of the wait between two renewals.
const (
	renewWaitMin = time.Second
	renewWaitMax = time.Hour // also how long it can take to notice that a configured token was replaced
)

// expiryWarning is how long before its final expiry the renewal of a token reports an error.
const expiryWarning = 7 * 24 * time.Hour

// Renewer holds a Vault token that expires unless it is renewed.
type Renewer interface {
	// Renew renews the token and returns the time until it should be called again. It blocks for at most Timeout.
	// Errors contain no token.
	Renew(ctx context.Context) (wait time.Duration, err error)
}

// KeepAlive renews a token until ctx ends, and retries failures with a backoff from PauseMin to PauseMax.
// It calls report for each failure that differs from the previous one, and with nil when renewal works again.
func KeepAlive(ctx context.Context, r Renewer, report func(error)) {
	backoff, reported := PauseMin, ""
	for {
		wait, err := r.Renew(ctx)
		if ctx.Err() != nil {
			return
		}
		failure := ""
		if err != nil {
			failure = err.Error()
			wait = min(cmp.Or(wait, backoff), backoff)
			backoff = min(2*backoff, PauseMax)
		} else {
			backoff = PauseMin
		}
		if failure != reported {
			reported = failure
			report(err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(max(wait, renewWaitMin), renewWaitMax)):
		}
	}
}

// Renew implements Renewer. With AppRole or JWT it renews the token of the last login when that is due. It never logs in:
// that could use up a secret ID, and the next request logs in anyway if the token has expired.
func (s *Store) Renew(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if err := take(ctx, s.gate); err != nil {
		return 0, s.problem(err)
	}
	defer func() { <-s.gate }()
	if s.row.Auth.Method == api.StoreAuthToken {
		return s.renewConfigured(ctx)
	}
	if !s.keep(ctx, "") {
		s.session.renewable = false // do not repeat a renewal that was refused
		return renewAgain, nil
	}
	wait := renewAgain
	if !s.session.renewAt.IsZero() {
		wait = min(s.session.renewAt.Sub(s.now()), wait)
	}
	return wait, s.checkCredential(ctx)
}

// renewConfigured renews the token that the administrator supplied. It reads the credential each time, because the token
// that must stay valid is the one that the node would use after a restart. The caller holds the gate.
func (s *Store) renewConfigured(ctx context.Context) (time.Duration, error) {
	defer s.client.SetToken(s.session.token) // requests keep their own session
	found, err := s.signIn(ctx, "")
	switch {
	case err != nil:
		return 0, err
	case found.until.IsZero():
		return renewWaitMax, nil
	case !found.renewable:
		return renewWaitMax, s.expiring("is not renewable", found.until)
	}
	answer, err := s.client.Auth().Token().RenewSelfWithContext(ctx, 0)
	if err != nil {
		if err = s.problem(err); api.CodeOf(err) == api.CodeForbidden {
			err = s.fail(api.CodeForbidden, "refuses to renew the token").Do("allow update on auth/token/renew-self in its policy")
		}
		return 0, err
	}
	if _, err := s.granted(answer); err != nil {
		return 0, err
	}
	granted := time.Duration(answer.Auth.LeaseDuration) * time.Second
	until := s.now().Add(granted)
	extended := until.Sub(found.until) > 2*time.Second // TTLs are rounded
	if granted < found.fullTTL && (!extended || len(answer.Warnings) > 0) {
		found.ends = until
	}
	return granted / 2, s.expiring("has a maximum TTL", found.ends)
}

// expiring is nil unless the final expiry of the token is known and near.
func (s *Store) expiring(why string, ends time.Time) error {
	if ends.IsZero() || ends.Sub(s.now()) > expiryWarning {
		return nil
	}
	return s.fail(api.CodeInvalid, "the token %s, and expires at %s", why, ends.UTC().Format("2006-01-02 15:04 MST")).
		Do("replace it with a periodic token")
}

// Renew implements Renewer.
func (t *Transit) Renew(ctx context.Context) (time.Duration, error) { return t.store.Renew(ctx) }

// Renew implements Renewer.
func (p *PKI) Renew(ctx context.Context) (time.Duration, error) { return p.store.Renew(ctx) }
