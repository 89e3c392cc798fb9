//go:build lab

package libvirt

import "testing"

// UseEmulator makes the adapter run guests with another program.
func (h *Hypervisor) UseEmulator(t testing.TB, path string) {
	t.Helper()
	if _, err := h.Probe(t.Context()); err != nil {
		t.Fatal(err)
	}
	h.accel.emulator = path
}
