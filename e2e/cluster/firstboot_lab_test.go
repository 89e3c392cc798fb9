//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// formattingGuest does not mount its data disk at boot, which would keep a second mkfs from doing harm.
const formattingGuest = `
vm "db" {
  cpus   = 1
  memory = "512MiB"
  disk "root" { image = "debian" }
  disk "data" { size = "32MiB" }
  cloud_init {
    hostname = "db"
    packages = ["qemu-guest-agent"]
    user_data = <<-END
      #cloud-config
      runcmd:
        - [mkfs.ext4, -F, /dev/vdb]
        - [systemctl, start, qemu-guest-agent]
    END
  }
}`

// The scripts wait for cloud-init, and mount the data disk. The original leaves its identity there for the copies to compare.
const (
	mountData  = "test -e /run/cloud-init/result.json; mountpoint -q /mnt || mount /dev/vdb /mnt; cd /mnt; "
	identities = "/var/lib/cloud/data/instance-id /etc/ssh/ssh_host_ed25519_key.pub /sys/class/dmi/id/product_uuid /etc/hostname"
	writeData  = mountData + "echo orders >data; cp " + identities + " .; sync"
	checkCopy  = mountData + "grep -qx orders data; for f in " + identities +
		"; do test -s $f; test -s $(basename $f); if cmp -s $f $(basename $f); then exit 1; fi; done; test $(hostname) = "
)

func TestCopiesOfADebianGuestKeepTheirData(t *testing.T) {
	lab.Require(t)
	image, dir := lab.PlainDebianImage(t), t.TempDir()
	l := lab.StartLibvirt(t, 1)
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	apply := func(name, text string) {
		file := filepath.Join(dir, name+".hcl")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Must("apply", "-f", file)
	}
	succeedsIn := func(vm, script string) {
		t.Helper()
		c.Must("vm", "label", vm, "guest="+vm)
		apply("job-"+vm, fmt.Sprintf("job %q {\n  guest {\n    vms = { guest = %q }\n    command = [\"sh\", \"-exc\", %q]\n  }\n}\n",
			vm, vm, script))
		harness.Until(t, 10*time.Minute, "the script succeeds in vm "+vm, func() (bool, string) {
			r := c.Run("job", "execute", vm, "--wait")
			return r.Status == 0, r.String()
		})
		c.Must("vm", "stop", vm, "--force")
	}
	c.Must("image", "create", "debian", "--file", image)
	c.Must("backup-store", "create", "vault", "--url", filepath.Join(dir, "vault"), "--recovery-key-out", filepath.Join(dir, "key"))
	apply("db", formattingGuest)
	succeedsIn("db", writeData)
	c.Must("backup", "create", "db", "--name", "monday")
	c.Must("vm", "export", "db", "--out", filepath.Join(dir, "export"))

	for name, command := range map[string][]string{
		"cloned":   {"vm", "clone", "db", "cloned"},
		"restored": {"backup", "restore", "monday", "--name", "restored"},
		"imported": {"vm", "import", filepath.Join(dir, "export"), "--name", "imported", "--new-macs"},
	} {
		c.Must(command...)
		c.Must("vm", "start", name)
		succeedsIn(name, checkCopy+name)
	}
}
