//go:build lab

package libvirt_test

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestScreensKeepTheirContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	plugintest.Screens(t, plugintest.Displays{Spec: m.spec, Open: func(t testing.TB) (plugins.Hypervisor, plugins.Screens) {
		h := m.open(t).(*libvirt.Hypervisor)
		return h, h
	}})
}

func TestLogsKeepTheirContract(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	plugintest.Logs(t, plugintest.Transcripts{Spec: m.spec, Ready: "GUEST-READY", Open: func(t testing.TB) (plugins.Hypervisor, plugins.Logs) {
		h := m.open(t).(*libvirt.Hypervisor)
		return h, h
	}})
}
