//go:build e2e

package sim_test

import (
	"errors"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestHypervisorKeepsItsContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	check := func(t testing.TB, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	plugintest.Hypervisor(t, plugintest.Hypervisors{
		Open: m.open, Spec: m.spec, Ready: "GUEST-READY", Line: "hello", Answer: "simulated guest read: hello",
		SleepLine: "echo mem >/sys/power/state",
		Kill:      func(t testing.TB, id string) { check(t, m.last.Crash(id)) },
		Tamper:    func(t testing.TB, id string) { check(t, m.last.Tamper(id, 512*api.MiB)) },
		Break:     func(testing.TB) { m.last.Break(errors.New("test")) },
		Heal:      func(testing.TB) { m.last.Heal() },
	})
}
