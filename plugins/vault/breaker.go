package vault

import (
	"crypto/sha256"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
)

// When a store is left alone, and for how long.
const (
	FailuresMax = 3               // one after the other
	PauseMin    = 5 * time.Second // doubles with each failure after that
	PauseMax    = 2 * time.Minute
)

// breaker keeps this node from asking a store that is away: it would make guests
// wait for nothing, and the store's return harder.
type breaker struct {
	mu       sync.Mutex // guards the rest
	failures int        // since it last answered
	until    time.Time  // nobody asks before
	probing  bool       // somebody finds out whether it is back
	last     string     // what was wrong

	rejected   bool              // the last failure was a refused login
	credential [sha256.Size]byte // digest of the one that was read last
}

// begin lets somebody ask, or says why not. Whoever probes has to say so to end.
func (b *breaker) begin(now time.Time, s *Store) (probe bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.failures < FailuresMax {
		return false, nil
	}
	if left := b.until.Sub(now); left > 0 || b.probing {
		return false, s.fail(api.CodeUnavailable, "requests are paused after %d failures; last error: %s", b.failures, b.last).
			Do("they resume in %v", max(time.Second, left.Round(time.Second)))
	}
	b.probing = true
	return true, nil
}

// end takes in what became of a call. Whoever asked and went away has learnt
// nothing.
func (b *breaker) end(now time.Time, probe bool, err error, gone bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if probe {
		b.probing = false
	}
	var login *loginError
	switch failed := api.CodeOf(err) == api.CodeUnavailable || errors.As(err, &login); {
	case failed && gone:
	case failed:
		b.failures++
		b.rejected = login != nil
		b.last = api.AsError(err).Message
		pause := min(PauseMax, PauseMin<<min(10, max(0, b.failures-FailuresMax)))
		b.until = now.Add(pause - rand.N(pause/5)) // #nosec G404 -- spreads those who wait, guards nothing
	default:
		b.failures, b.until = 0, time.Time{}
	}
}

func (b *breaker) failing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failures > 0
}

// useCredential ends the pause if the credential is a new one.
func (b *breaker) useCredential(credential []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if digest := sha256.Sum256(credential); digest != b.credential {
		b.credential = digest
		b.until = time.Time{}
	}
}

// Resume lets the next request find out whether an outage has ended. The pause after a refused login stays, because
// Vault locks out a role after repeated failures.
func (s *Store) Resume() {
	s.breaker.mu.Lock()
	defer s.breaker.mu.Unlock()
	if !s.breaker.rejected {
		s.breaker.until = time.Time{}
	}
}
