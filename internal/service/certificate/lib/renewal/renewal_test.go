package renewal_test

import (
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/certificate/lib/renewal"
)

func TestATimeThatIsAheadDoesNotRenewConstantly(t *testing.T) {
	const day = 24 * time.Hour
	wall := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	now := wall.AddDate(1, 0, 0)
	s := &api.CertificateState{NotAfter: wall.Add(90 * day), RenewAt: now}
	for _, passed := range []time.Duration{0, 30 * day, 60 * day} {
		if got := renewal.Wait(s, now.Add(passed), wall.Add(passed)); got != 60*day-passed {
			t.Errorf("after %v it waits %v", passed, got)
		}
	}
	s.RenewAt = time.Time{}
	if got := renewal.Wait(s, now, wall); got > 0 {
		t.Errorf("a requested renewal waits %v", got)
	}
}
