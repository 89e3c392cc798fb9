package host

import (
	"context"
	"math"
	"net"
	"testing"
	"testing/synctest"
)

func TestARebootNeedsProofThatNoUnmanagedVMRuns(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		failures int
		running  []string
		allowed  bool
	}{
		"none runs":               {allowed: true},
		"one runs":                {running: []string{"legacy"}},
		"the hypervisor restarts": {failures: 3, allowed: true},
		"the hypervisor is down":  {failures: math.MaxInt},
	} {
		synctest.Test(t, func(t *testing.T) {
			config := Config{Unmanaged: func(context.Context) ([]string, error) {
				if c.failures > 0 {
					c.failures--
					return nil, net.ErrClosed
				}
				return c.running, nil
			}}
			if err := config.checkUnmanaged(t.Context()); (err == nil) != c.allowed {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
}
