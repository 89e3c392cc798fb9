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

// grownGuest has the hot-plug settings that the panel gives a catalog image. Its job succeeds once the guest uses what was added.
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

job "booted" {
  guest {
    vms     = { role = "web" }
    command = ["test", "-e", "/var/lib/cloud/instance/boot-finished"]
  }
}

job "grown" {
  guest {
    vms     = { role = "web" }
    command = ["sh", "-c", "[ $(nproc) = 2 ] && [ $(awk '/MemTotal/ { print $2 }' /proc/meminfo) -gt 800000 ]"]
  }
}
`

func TestDebianUsesHotpluggedCPUsAndMemoryAtOnce(t *testing.T) {
	lab.Require(t)
	image := lab.DebianImage(t)
	l := lab.StartLibvirt(t, 1)
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	succeeds := func(job string, within time.Duration) {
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
	succeeds("booted", 10*time.Minute)
	c.Must("vm", "set", "web", "--cpus", "2", "--memory", "1GiB")
	succeeds("grown", 2*time.Minute)
}
