//go:build lab

package libvirt_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// stateOf reads what guests have stored: the files of their TPM and of their firmware's
// variables, by name.
func stateOf(t *testing.T, dirs ...string) map[string][]byte {
	t.Helper()
	out := map[string][]byte{}
	for _, dir := range dirs {
		for _, name := range []string{"tpm2/tpm2-00.permall", "nvram.fd"} {
			raw, err := os.ReadFile(filepath.Join(dir, name))
			if err == nil {
				out[name] = raw
			} else if !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
	}
	if len(out) != 2 {
		t.Fatalf("%q have %d of the files of a TPM and a UEFI", dirs, len(out))
	}
	return out
}

// A guest that migrates to where it was left, with a TPM of that time, replaces that only
// after it was set aside; put back as the guide says, it is used again.
func TestWhatAGuestLeftIsSetAsideWhenItComesBack(t *testing.T) {
	t.Parallel()
	requireUEFI(t)
	machines := twoMachines(t)
	there := machines[1]
	spec := machines[0].still(t, "sealed", "root")
	spec.Firmware, spec.TPM, spec.MemoryBytes = "uefi", true, 256*api.MiB
	from, to := machines[0].open(t).(*libvirt.Hypervisor), there.open(t).(*libvirt.Hypervisor)
	defer func() { _ = from.Close(); _ = to.Close() }()
	if p, err := to.Probe(t.Context()); err != nil || !p.Info.TPM {
		t.Skipf("this test requires a TPM: install swtpm and swtpm-tools: %v", err)
	}
	in := []string{filepath.Join(there.node.Dir, "lib", "swtpm", spec.ID), filepath.Join(there.config.StateDir, spec.ID)}
	var old map[string][]byte
	plugintest.Return(t, from, to, spec, func() { old = stateOf(t, in...) }, func() {
		aside, err := filepath.Glob(filepath.Join(there.config.StateDir, "set-aside", spec.ID, "20*Z"))
		if err != nil || len(aside) != 1 {
			t.Fatalf("set aside: %q, %v", aside, err)
		}
		now := stateOf(t, in...)
		for name, raw := range stateOf(t, aside...) {
			if !bytes.Equal(raw, old[name]) {
				t.Errorf("%s was not set aside as it was", name)
			}
			if name != "nvram.fd" && bytes.Equal(raw, now[name]) {
				t.Errorf("%s did not come along", name)
			}
		}
		if _, err := to.Stop(t.Context(), spec.ID, 0); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-r", filepath.Join(aside[0], "tpm2"), in[0]).CombinedOutput(); err != nil {
			t.Fatalf("put back: %v: %s", err, out)
		}
		spec.Gen += 2
		if err := to.Start(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		const tpm = "tpm2/tpm2-00.permall"
		if used := stateOf(t, in...)[tpm]; alike(used, old[tpm]) <= alike(used, now[tpm]) {
			t.Errorf("the TPM is like the former one in %d bytes, like the present one in %d", alike(used, old[tpm]), alike(used, now[tpm]))
		}
	})
}

// alike counts the bytes that two states of a TPM have in common at the same place: it
// writes some anew at each start, and keeps its secrets.
func alike(a, b []byte) (n int) {
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			n++
		}
	}
	return n
}
