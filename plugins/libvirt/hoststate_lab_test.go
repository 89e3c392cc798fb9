//go:build lab

package libvirt_test

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// TestAGuestThatIsOffTakesItsTPMAndUEFIAlong: they go with its domain if it is not wanted after
// all, and its next start uses them.
func TestAGuestThatIsOffTakesItsTPMAndUEFIAlong(t *testing.T) {
	t.Parallel()
	requireUEFI(t)
	machines := twoMachines(t)
	spec := machines[0].still(t, "sealed", "root")
	spec.Firmware, spec.TPM, spec.MemoryBytes = "uefi", true, 256*api.MiB
	from, to := machines[0].open(t).(*libvirt.Hypervisor), machines[1].open(t).(*libvirt.Hypervisor)
	defer func() { _ = from.Close(); _ = to.Close() }()
	in := func(i int) []string {
		return []string{filepath.Join(machines[i].node.Dir, "lib", "swtpm", spec.ID), filepath.Join(machines[i].config.StateDir, spec.ID)}
	}
	if err := from.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	var sent bytes.Buffer
	_, err := from.Stop(t.Context(), spec.ID, 0)
	spec.Gen++
	receive := func() error {
		bare := plugins.DomainSpec{ID: spec.ID, Name: spec.Name, ClusterID: spec.ClusterID, Gen: spec.Gen, CPUs: 1, MemoryBytes: api.MemoryMin, Firmware: "bios"}
		return to.ReceiveHostState(t.Context(), bare, bytes.NewReader(sent.Bytes()))
	}
	if err := errors.Join(err, from.SendHostState(t.Context(), spec.ID, &sent), receive(), to.Remove(t.Context(), spec.ID)); err != nil {
		t.Fatal(err)
	}
	for _, dir := range in(1) {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s outlives its domain", dir)
		}
	}
	old := stateOf(t, in(0)...)
	if err := receive(); err != nil || !maps.EqualFunc(stateOf(t, in(1)...), old, bytes.Equal) {
		t.Fatalf("other files have arrived: %v", err)
	}
	if err := to.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	const tpm = "tpm2/tpm2-00.permall" // more than half of it is keys, which another TPM would not share
	if same := alike(stateOf(t, in(1)...)[tpm], old[tpm]); same < len(old[tpm])*9/10 {
		t.Errorf("the TPM is like the former one in %d of %d bytes", same, len(old[tpm]))
	}
}
