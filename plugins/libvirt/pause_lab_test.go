//go:build lab

package libvirt_test

import (
	"errors"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestAPausedSecureBootGuestStaysPausedForASnapshotAndRunsFromIt(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	requireUEFI(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	ctx, spec := t.Context(), m.spec(t)
	spec.Boot, spec.Firmware, spec.SecureBoot, spec.Windows, spec.MemoryBytes = nil, "uefi", true, true, 256*api.MiB
	m.blankDisks(t, &spec, "root")
	want := func(state string, errs ...error) {
		t.Helper()
		if d := oneDomain(t, h); errors.Join(errs...) != nil || d.State != state {
			t.Fatalf("the guest is %s (%s), want %s: %v", d.State, d.Reason, state, errs)
		}
	}
	want(api.InstancePaused, h.Start(ctx, spec), h.PauseGuest(ctx, spec.ID, spec.Gen))
	snapshot := plugins.SnapshotSpec{ID: uuid.NewString(), DomainID: spec.ID, Disks: spec.Disks, Memory: true}
	taken, err := h.Snapshot(ctx, snapshot)
	want(api.InstancePaused, err)
	want(api.InstanceRunning, h.ResumeGuest(ctx, spec.ID, spec.Gen))
	_, err = h.Stop(ctx, spec.ID, 0)
	snapshot.Machine = taken.Machine
	want(api.InstanceRunning, err, h.RevertSnapshot(ctx, snapshot), h.StartSnapshot(ctx, spec, snapshot))
	m.awaitLog(t, spec.ID, "BdsDxe") // the firmware continues
	_, err = h.Stop(ctx, spec.ID, 0)
	want(api.InstanceStopped, err)
}
