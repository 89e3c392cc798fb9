package cluster_test

import (
	"bytes"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

// A node goes by its own clock unless most others say something else.
func TestOneWrongClockIsNotBelieved(t *testing.T) {
	t.Parallel()
	now := time.Now()
	wall := now.Round(0) // as it comes from another node, or out of the state
	const hour, month, year = time.Hour, 30 * 24 * time.Hour, 365 * 24 * time.Hour
	for name, test := range map[string]struct {
		own, state, want time.Duration // apart from the true time
		others           []time.Duration
		ran              bool // the node, since all clocks were right
		doubtful         bool // whose clock is wrong
	}{
		"alone, nobody can tell":                    {own: year, state: 0, want: year},
		"alone after a month":                       {own: 0, state: -month, want: 0},
		"all agree":                                 {others: []time.Duration{0, 0}},
		"its own is ahead":                          {own: hour, others: []time.Duration{0, 0}},
		"its own is behind":                         {own: -year, others: []time.Duration{0, 0}},
		"another is ahead":                          {others: []time.Duration{year, 0}},
		"one of two is ahead":                       {own: year, others: []time.Duration{0}, ran: true},
		"one of two is ahead since the start":       {own: year, others: []time.Duration{0}, doubtful: true},
		"the other of two is ahead since the start": {others: []time.Duration{year}, doubtful: true},
		"one of two is behind":                      {own: -year, others: []time.Duration{0}, ran: true},
		"the other of two is behind":                {others: []time.Duration{-year}},
		"one of two is ahead after a month's pause": {own: year, state: -month, others: []time.Duration{0}, doubtful: true},
		"the other of two has slept for a month":    {state: -month, want: -month, others: []time.Duration{-month}, doubtful: true},
		"it has slept for a month itself":           {own: -month, state: -month, want: -month, others: []time.Duration{0}, doubtful: true},
		"the other has slept while this one ran":    {state: -month, others: []time.Duration{-month}, ran: true},
		"the other of two is older than the state":  {state: -month, others: []time.Duration{-month - hour}},
		"it is older than the state itself":         {own: -month - hour, state: -month, others: []time.Duration{0}},
		"both of two are right after a month":       {state: -month, others: []time.Duration{0}},
		"both of two are wrong, the state is not":   {own: year, others: []time.Duration{-hour}, ran: true},
		"one of three has slept for a month":        {own: -month, state: -month, others: []time.Duration{0, 0}},
		"another of three has slept for a month":    {state: -month, others: []time.Duration{-month, 0}},
		"two of five are ahead":                     {own: year, others: []time.Duration{year, 0, 0, 0}},
		"the state is ahead, which nobody can undo": {state: year, others: []time.Duration{0, 0}},
		"seconds are the network's, not a clock's":  {own: 0, others: []time.Duration{-30 * time.Second, -20 * time.Second}},
	} {
		others := make([]time.Time, len(test.others))
		for i, apart := range test.others {
			others[i] = wall.Add(apart)
		}
		known := &cluster.Clocks{}
		if test.ran {
			known.Now(now, wall, wall)
		}
		got, sure := known.Now(now.Add(test.own), wall.Add(test.state), others...)
		if off := got.Round(0).Sub(wall) - test.want; off.Abs() > 30*time.Second {
			t.Errorf("%s: the node goes by a time %v off", name, off)
		}
		if sure == test.doubtful {
			t.Errorf("%s: that this is right is known: %v", name, sure)
		}
	}
}

// A host that starts with a clock that is ahead signs itself a certificate that nobody
// accepts once the clock is right. It gets another one.
func TestACertificateFromTheFutureIsReplaced(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.nodes[0]
	c.eventually("it keeps the CA's key", func() bool {
		raw, err := os.ReadFile(filepath.Join(n.cfg.DataDir, "seal-keys.json"))
		return err == nil && bytes.Contains(raw, []byte(`"ca": {`))
	})
	if err := n.CertifyAt(t.Context(), time.Now().AddDate(1, 0, 0)); err != nil {
		t.Fatal(err)
	}
	n.restart()
	c.eventually("its certificate is valid now", func() bool {
		return n.Stats().CertificateTo.Before(time.Now().Add(2 * cluster.CertificateLife))
	})
}

// Whose clock is wrong is said only where it is known.
func TestOfTwoClocksNeitherIsCalledWrong(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).waitLeader()
	ahead := time.Now().Add(time.Hour)
	n.SeesClocks(ahead)
	if text := n.SaysOfClock(ahead); !strings.Contains(text, "the only other known clock; correct the wrong one") {
		t.Errorf("of the one that is ahead of the only other one: %q", text)
	}
	n.SeesClocks(ahead, time.Now())
	if text := n.SaysOfClock(ahead); !strings.Contains(text, "ahead of most other nodes") {
		t.Errorf("of one that is ahead of two: %q", text)
	}
	if text := n.SaysOfClock(time.Now()); text != "" {
		t.Errorf("of one that is right: %q", text)
	}
}

// Where the clocks of most others are a month behind, a certificate by their time would be
// over by the node's own: it signs none, and keeps the one that it has.
func TestNoCertificateIsSignedThatIsOver(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	n := c.waitLeader()
	before := serialOf(n.Certificate())
	behind := time.Now().Add(-cluster.CertificateLife - time.Hour)
	n.SeesClocks(behind, behind)
	if err := n.RenewCertificate(t.Context()); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "check the clocks") {
		t.Errorf("renewing it answers: %v", err)
	}
	if leaf := n.Certificate().Leaf; serialOf(n.Certificate()) != before {
		t.Errorf("the node has another certificate, which ends %v", leaf.NotAfter)
	}
}

// A CA outside whose clock is ahead signs what is not valid yet by the time that the node
// goes by. The node asks again, but not without a pause.
func TestACertificateThatStaysDueIsRenewedWithPauses(t *testing.T) {
	t.Parallel()
	ca := newOutsideCA(t)
	c := start(t, 1, func(_ string, cfg *cluster.Config) { cfg.Issuer = ca })
	n := c.waitLeader()
	ca.set(nil, func(made *x509.Certificate) { made.NotBefore = time.Now().Add(-30 * time.Second) }) // as Vault does
	behind := time.Now().Add(-10 * time.Minute)
	n.SeesClocks(behind, behind)
	if err := n.RenewCertificate(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := serialOf(n.Certificate())
	n.SeesClocks(behind, behind) // a look counts for a while only
	pause := n.RenewIfDue(t.Context())
	if serialOf(n.Certificate()) == before {
		t.Fatal("the certificate was not due: the test does not test")
	}
	if pause < time.Second {
		t.Errorf("the next one is asked for after %v", pause)
	}
}

// A machine without a battery starts in the past: it is told so, and not that its files are
// another node's.
func TestAClockFromBeforeTheClusterIsTold(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	n.kill()
	synctest.Test(t, func(t *testing.T) { // where it is the year 2000
		if err := refusesToStart(t, n, "a clock that is behind"); !strings.Contains(err.Error(), "correct the clock") {
			t.Errorf("it says: %v", err)
		}
	})
}
