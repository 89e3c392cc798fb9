//go:build e2e

package agent_test

import (
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestDeathAtAnyPointOfATransferLosesNothing ends either agent before and after each of its contacts
// with the world, until one lives to see the VM arrive.
func TestDeathAtAnyPointOfATransferLosesNothing(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{{api.PowerOff, "node1"}, {api.PowerOff, "node2"}, {api.PowerOn, "node1"}, {api.PowerOn, "node2"}} {
		t.Run(c[0]+"/"+c[1], func(t *testing.T) {
			t.Parallel()
			for n, died := int64(1), true; died && !t.Failed(); n++ {
				t.Run(fmt.Sprint(n), func(t *testing.T) {
					from, to := pair(t)
					id, dies := from.laden(c[0]), from.peers[c[1]]
					dies.relaunchFused(n)
					to.ask("t1", "web", api.MigrateArgs{CopyStorage: true})
					from.until("the agent is dead, or the VM has left", func(v *fsm.View) bool {
						to.leadMoves(v, "t1")
						return dies.dead() || len(copiesOn(v, from.name)) == 0
					})
					died, dies.change = dies.dead(), nil
					if n == 1 && !died {
						t.Error("nobody dies: this test is blind")
					}
					dies.cancel()
					<-dies.ended
					dies.start()
					to.hasAllOf(id, from)
				})
			}
		})
	}
}

// TestASourceThatMissedTheHandOverStartsNothingAlone: it comes back without a majority, with
// the disks that it had, and with a replica from before the migration.
func TestASourceThatMissedTheHandOverStartsNothingAlone(t *testing.T) {
	t.Parallel()
	t.Run("it died at the commit", func(t *testing.T) { missedHandOver(t, false) })
	t.Run("it had removed all but the disks", func(t *testing.T) { missedHandOver(t, true) })
}
