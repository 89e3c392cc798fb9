//go:build e2e

package lifecycle_test

import (
	"bytes"
	"testing"
)

func TestThePlanOfAClusterShutdownNamesTheTasksThatItCancels(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		w.run(w.east, "vm migrate web --copy-storage --bandwidth-limit 1MiB --no-wait")
		eventually(func() {
			if !w.allowed(w.east, "cluster shutdown --keep-hosts") || !w.warnedOf("is canceled") {
				fail("a plan hides a canceled task", "%s", w.plans)
			}
		})
	})
}

func TestAClusterShutdownSendsTheLastWritesToTheStandby(t *testing.T) {
	t.Parallel()
	simulated.script(t, func(w *world) {
		g := w.guests[0]
		w.setStandby(g, automatic)
		w.writeTo(g, w.noise(sectorBytes))
		standby := g.standbyCopies()[0]
		own := w.locate(g)[standby.disk]
		w.run(w.east, "cluster shutdown --keep-hosts --yes")
		if !bytes.Equal(w.east.readVolume(standby.path), w.east.readVolume(own.path)) {
			fail("a cluster shutdown leaves a standby behind", "%+v", g.standbyStatus())
		}
		w.run(w.east, "cluster resume")
		eventually(func() { w.checkDisks(g) })
	})
}
