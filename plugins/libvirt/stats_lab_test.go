//go:build lab

package libvirt_test

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestMeterKeepsItsContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	plugintest.Meter(t, plugintest.Meters{Spec: m.spec, Open: func(t testing.TB) (plugins.Hypervisor, plugins.Meter) {
		h := m.open(t).(*libvirt.Hypervisor)
		return h, h
	}})
}
