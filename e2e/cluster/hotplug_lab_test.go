//go:build lab

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// grownGuest has the hot-plug settings that the panel gives a catalog image. Its jobs look into the guest.
const grownGuest = `
vm "web" {
  cpus          = 1
  cpus_max      = 4
  memory        = "512MiB"
  memory_max    = "2GiB"
  memory_growth = "hotplug"
  labels        = { role = "web" }
  disk "root" { image = "debian" }
  cloud_init { hostname = "web" }
}

job "check" {
  for_each = {
    booted = "test -e /var/lib/cloud/instance/boot-finished"
    rules  = "udevadm verify /etc/udev/rules.d/80-debvisor-hotplug.rules"
    manual = "echo offline >/sys/devices/system/memory/auto_online_blocks"
    memory = "[ $(awk '/MemTotal/ { print $2 }' /proc/meminfo) -gt 800000 ]"
    kvm    = "[ $(systemd-detect-virt --vm) = kvm ]"
    cpus   = "[ $(nproc) = 2 ]"
  }
  name = each.key
  guest {
    vms     = { role = "web" }
    command = ["sh", "-c", each.value]
  }
}
`

func TestDebianUsesHotpluggedCPUsAndMemoryAtOnce(t *testing.T) {
	lab.Require(t)
	image := lab.DebianImage(t)
	l := lab.StartLibvirt(t, 1)
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	succeeds := func(t *testing.T, job string, within time.Duration) {
		t.Helper()
		harness.Until(t, within, "job "+job+" succeeds", func() (bool, string) {
			r := c.Run("job", "execute", job, "--wait")
			return r.Status == 0, r.String()
		})
	}
	file := filepath.Join(t.TempDir(), "web.hcl")
	if err := os.WriteFile(file, []byte(grownGuest), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("image", "create", "debian", "--file", image)
	c.Must("apply", "-f", file)
	succeeds(t, "booted", 10*time.Minute)
	succeeds(t, "rules", time.Minute)
	succeeds(t, "manual", time.Minute) // so that our rule brings the memory online, and not the kernel's default
	c.Must("vm", "set", "web", "--cpus", "2", "--memory", "1GiB")
	succeeds(t, "memory", 2*time.Minute)
	t.Run("CPUs", func(t *testing.T) {
		if c.Run("job", "execute", "kvm", "--wait").Status != 0 {
			t.Skip("requires KVM: this kernel accepts added CPUs only under a hypervisor that it recognizes")
		}
		succeeds(t, "cpus", 2*time.Minute)
	})
}
