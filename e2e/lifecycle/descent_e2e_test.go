//go:build e2e

package lifecycle_test

import "testing"

func TestDiscardedDataStaysDiscarded(t *testing.T) {
	for name, events := range map[string]func(*world, *guest){
		"rollback-recover": func(w *world, g *guest) {
			w.ruinAndRollBack(g)
			w.loseDiskOf(g)
		},
		"rollback-standby": func(w *world, g *guest) {
			w.setStandby(g, automatic)
			w.ruinAndRollBack(g)
			w.loseDiskOf(g)
		},
		"rollback-prune": func(w *world, g *guest) {
			w.ruinAndRollBack(g)
			w.pruneTo(1)
		},
		"restore-recover": func(w *world, g *guest) {
			w.ruinAndRestore(g)
			w.loseDiskOf(g)
		},
		"restore-prune": func(w *world, g *guest) {
			w.ruinAndRestore(g)
			w.pruneTo(1)
		},
	} {
		playInParallel(t, name, func(w *world) { events(w, w.guests[0]) })
	}
}

func TestASharedPoolOutlivesAllHosts(t *testing.T) {
	for name, change := range lateChanges {
		for _, pool := range sharedPools {
			playInParallel(t, pool+"-"+name, func(w *world) { w.outliveHostsAfter(change, pool) })
		}
	}
}

func TestASharedPoolFailsWhileTheHostsLive(t *testing.T) {
	for _, pool := range sharedPools {
		playInParallel(t, pool+"-dies-in-use", func(w *world) { w.losePoolDuring(pool, duringWork) })
		playInParallel(t, pool+"-dies-in-power-cut", func(w *world) { w.losePoolDuring(pool, w.duringPowerCut) })
		playInParallel(t, pool+"-goes-back", func(w *world) { w.rewindStorage(pool) })
	}
}

func playInParallel(t *testing.T, name string, events func(*world)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		simulated.script(t, func(w *world) {
			events(w)
			w.check()
		})
	})
}
