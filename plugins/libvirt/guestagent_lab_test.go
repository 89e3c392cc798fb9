//go:build lab

package libvirt_test

import (
	"os"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestGuestsAgentIsAsked(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.config.Guard = []string{os.Args[0], "guard"}
	opened := m.open(t)
	defer func() { _ = opened.Close() }()
	h := opened.(*libvirt.Hypervisor)
	spec := m.spec(t)
	if _, err := h.GuestInfo(t.Context(), spec.ID); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a guest that is not there: %v", err)
	}
	m.blankDisks(t, &spec, "root")
	format(t, spec.Disks[0].Source.Path)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	awaitTick(t, h, spec.ID)
	if got := typed(t, h, spec.ID, "mount -t ext4 /dev/vda /mnt 2>&1 && echo mounted"); got != "mounted" {
		t.Fatalf("the guest's disk is not mounted: %q", got)
	}
	var info api.GuestInfo
	for deadline := time.Now().Add(bootTimeout); ; {
		var err error
		if info, err = h.GuestInfo(t.Context(), spec.ID); err == nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the agent does not answer: %v: %s", err, typed(t, h, spec.ID, "cat /tmp/qemu-ga.log; ls /sys/class/virtio-ports"))
		}
		awaitTick(t, h, spec.ID)
	}
	t.Logf("the guest says %+v", info)
	if info.Kernel == "" || info.Frozen || len(info.Filesystems) == 0 || time.Since(info.Time).Abs() > time.Hour {
		t.Errorf("the guest says %+v", info)
	}
	checkFreezing(t, m, h, spec.ID)
	checkPassword(t, h, spec.ID)
	checkRefusals(t, h, spec.ID)
}
