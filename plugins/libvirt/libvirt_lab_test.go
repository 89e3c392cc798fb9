//go:build lab

package libvirt_test

import (
	"testing"

	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestHypervisorKeepsItsContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	plugintest.Hypervisor(t, plugintest.Hypervisors{
		Open: m.open, Spec: m.spec, Ready: "GUEST-READY", Line: "echo answer-$((6*7))", Answer: "answer-42",
		Kill: m.kill, Tamper: m.tamper, SleepLine: "echo deep >/sys/power/mem_sleep && echo mem >/sys/power/state",
		Break: func(t testing.TB) {
			if err := m.node.Kill(); err != nil {
				t.Fatal(err)
			}
		},
		Heal: func(t testing.TB) {
			if err := m.node.Restart(t.Context()); err != nil {
				t.Fatal(err)
			}
		},
		TakenUp: m.takenUp,
	})
}
