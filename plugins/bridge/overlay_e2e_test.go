//go:build e2e

package bridge_test

import (
	"io"
	"testing"

	"github.com/debvisor/debvisor/internal/overlay"
)

func TestOverlayProbesFindTheMTUAndABlockedPort(t *testing.T) {
	t.Parallel()
	onBothUnderlays(t, func(t *testing.T, underlay string) {
		lan, a, b := overlayPair(t, underlay)
		a.guest.reaches("the other guest", "", "10.80.0.12:80")
		peer := b.rules.Overlay.Local
		device, err := b.Underlay(t.Context(), peer)
		check(t, err)
		full := device.MTU - overlay.Overhead(peer)
		returns := func(want int) {
			t.Helper()
			if got, err := a.ProbePath(t.Context(), peer, []int{64, 1280, full, full + 1}); got != want || err != nil {
				t.Errorf("%d bytes returned (%v), want %d", got, err, want)
			}
		}
		returns(full)
		port, err := lan.handle(t).LinkByName("dv525400000066")
		check(t, err)
		check(t, lan.handle(t).LinkSetMTU(port, 1400))
		returns(1280)
		b.rules.Overlay.Nodes = nil
		protect(t, b.network, b.rules)
		returns(0)
	})
}

func TestOverlayCarriesTCPOfGuestsThatIgnoreItsMTU(t *testing.T) {
	t.Parallel()
	onBothUnderlays(t, func(t *testing.T, underlay string) {
		_, a, _ := overlayPair(t, underlay)
		for _, to := range []string{"10.80.0.12:80", "[fd80::12]:80"} {
			a.guest.reaches("the other guest", "", to)
			conn, err := a.guest.dial("", to, passTime)
			check(t, err)
			for _, size := range []int{1420, 16 << 10} { // one segment, and many
				_, err = conn.Write(make([]byte, size))
				check(t, err)
				_, err = io.ReadFull(conn, make([]byte, size))
				check(t, err)
			}
		}
	})
}
