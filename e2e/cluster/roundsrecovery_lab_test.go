//go:build lab

package cluster_test

import (
	"os/exec"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestRealRollbackAndStandbyRepair(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s := makeRealHosts(t)
		r := replicated{s.Cluster, t}
		s.Must("image", "create", "vmlinuz", "--file", guest.Kernel, "--format", api.FormatRaw)
		s.Must("image", "create", "initrd", "--file", guest.Initrd, "--format", api.FormatRaw)
		r.apply(`vm "web" {
  cpus   = 1
  memory = "160MiB"
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + `"
  }
  disk "root" { size = "16MiB" }
  standby { rpo = "1h" }
}`)
		_, shell := s.shellOf("web", 0)
		shell("echo -n AAAA | dd of=/dev/vda conv=fsync", "records out")
		s.Must("vm", "snapshot", "create", "web", "cold")
		s.Must("vm", "snapshot", "create", "web", "warm", "--memory")
		s.Must("vm", "disk", "resize", "web", "root", "--size", "48MiB")
		shell("echo -n BBBB | dd of=/dev/vda conv=fsync", "records out")
		qemuIO := func(args ...string) {
			t.Helper()
			if out, err := exec.CommandContext(t.Context(), "qemu-io", args...).CombinedOutput(); err != nil {
				t.Fatalf("qemu-io %q: %v: %s", args, err, out)
			}
		}
		hasOldDataAndNewSize := func(volume string) {
			t.Helper()
			qemuIO("-r", "-U", "-c", "read -P 0x41 0 4", "-c", "read -P 0 47M 1M", r.file(volume))
		}
		for _, snapshot := range []string{"warm", "cold"} {
			s.Must("vm", "snapshot", "revert", "web", snapshot, "--force", "--yes")
			s.Must("standby", "sync", "web")
			hasOldDataAndNewSize("web-root")
			hasOldDataAndNewSize("web-root-standby")
		}
		qemuIO("-c", "write -P 7 0 512", "-c", "write -P 7 47M 512", r.file("web-root-standby"))
		s.Must("backup-store", "scrub", "standby-"+r.status().Node)
		hasOldDataAndNewSize("web-root-standby")
	})
}
