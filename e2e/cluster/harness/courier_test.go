//go:build e2e

package harness_test

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// Two machines reach each other through couriers only, and wait for both of them.
func TestCouriersAreLate(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		const late = 100 * time.Millisecond
		cards := map[string]net.HardwareAddr{"here": {2, 0, 0, 0, 0, 1}, "there": {2, 0, 0, 0, 0, 2}}
		harness.IP(t, "netns", "add", "far")
		for name, card := range cards {
			harness.IP(t, "link", "add", name, "address", card.String(), "type", "veth", "peer", "name", "to-"+name)
			harness.IP(t, "link", "set", "to-"+name, "up")
		}
		harness.IP(t, "link", "set", "there", "netns", "far")
		harness.IP(t, "address", "add", "10.78.0.1/24", "dev", "here")
		harness.IP(t, "link", "set", "here", "up")
		harness.IP(t, "-n", "far", "address", "add", "10.78.0.2/24", "dev", "there")
		harness.IP(t, "-n", "far", "link", "set", "there", "up")
		dial := func(timeout time.Duration) (time.Duration, error) {
			began := time.Now()
			conn, err := net.DialTimeout("tcp", "10.78.0.2:7443", timeout)
			if err == nil {
				_ = conn.Close()
			}
			return time.Since(began), err
		}
		there := harness.StartCourier(t, "to-here", "to-there", cards["there"], late)
		back := harness.StartCourier(t, "to-there", "to-here", cards["here"], late)
		// Nobody listens there, and the machine says so.
		if took, err := dial(time.Minute); !errors.Is(err, syscall.ECONNREFUSED) || took < 2*late {
			t.Errorf("after %v: %v, want a refusal after %v at least", took, err, 2*late)
		}
		if a, b := there.Stop(), back.Stop(); a == 0 || b == 0 {
			t.Errorf("%d frames were carried there, and %d back", a, b)
		}
		if took, err := dial(time.Second); errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("the other machine answered after %v, and nobody carries frames", took)
		}
	})
}
