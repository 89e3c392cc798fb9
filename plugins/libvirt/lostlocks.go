package libvirt

import (
	"context"
	"os"
	"path/filepath"
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/share/lib/lostlock"
	"github.com/debvisor/debvisor/plugins"
)

// pidDir is where libvirt writes the process ID of each QEMU.
const pidDir = "/run/libvirt/qemu"

// LocksLost reports whether an NFS server has dropped the lock on a disk of an executing guest. It blocks while that server does
// not answer, regardless of the context.
func (h *Hypervisor) LocksLost(_ context.Context, guest plugins.Domain) (bool, error) {
	if h.isXen() {
		return false, nil
	}
	text, _ := os.ReadFile(filepath.Join(pidDir, guest.Name+".pid")) // it only saves the search
	pid, err := strconv.Atoi(string(text))
	if err != nil || !isQEMU(pid, guest.ID) {
		pid = qemuProcess(guest.ID)
	}
	if pid == 0 {
		return false, api.Errorf(api.CodeNotFound, "has no QEMU process").On(api.KindVM, guest.Name)
	}
	return lostlock.Check(pid)
}
