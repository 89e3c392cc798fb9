package node

import (
	"testing"
	"time"
)

func TestTheLimitForAHungDiskFollowsTheTimingWithinTheExpiry(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		timing, lease string
		want          time.Duration
	}{
		{timingFast, "", 2 * time.Second},
		{timingFast, "40s", 2 * time.Second},
		{timingSlow, "", 5 * time.Second},
		{timingSlow, "11s", 5 * time.Second},
		{timingSlow, "15s", 9 * time.Second},
		{timingSlow, "18s", 12 * time.Second},
		{timingSlow, "40s", 12 * time.Second},
	} {
		config := Config{Timing: c.timing, Failover: &failoverConfig{Lease: c.lease}}
		if got := config.diskDeadline(); got != c.want {
			t.Errorf("timing %s, lease %q: got %s, want %s", c.timing, c.lease, got, c.want)
		}
	}
}
