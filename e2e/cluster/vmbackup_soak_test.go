//go:build soak

package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const blockPoolsFile = `
pool "thin" {
  driver = "lvm-thin"
  lvm {
    volume_group = "vg0"
    thin_pool    = "thin"
  }
}
pool "tank" {
  driver = "zfs"
  zfs { dataset = "tank" }
}
vm "web" {
  cpus   = 1
  memory = "128MiB"
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + `"
  }
  disk "thin" {
    pool = "thin"
    size = "16MiB"
  }
  disk "zvol" {
    pool = "tank"
    size = "16MiB"
  }
}
`

// TestSoakAGuestIsBackedUpOnLVMAndZFS runs a guest with one disk in each kind of pool, on Debian's kernel.
func TestSoakAGuestIsBackedUpOnLVMAndZFS(t *testing.T) {
	if !lab.OnHost() {
		lab.Require(t)
		host := thinHost(t)
		host.ZFS, host.Timeout, host.Programs = true, time.Hour, append(host.Programs, "thin_delta", "dmsetup", "qemu-nbd")
		host.Retest(t, "^TestSoakAGuestIsBackedUpOnLVMAndZFS$")
		return
	}
	g := &backedUpBlocks{guests: startOnBlockPools(t), store: filepath.Join(t.TempDir(), "store"), key: filepath.Join(t.TempDir(), "key")}
	g.Must("backup-store", "create", "vault", "--url", g.store, "--recovery-key-out", g.key)
	g.booted(t)
	g.write(1)
	g.backUp("first", false, 1)
	g.write(2)
	g.backUp("running", true, 1, 2)
	g.Must("vm", "snapshot", "create", "web", "two", "--timeout", thinPatience)
	g.write(3)
	g.Must("vm", "stop", "web", "--force")
	g.backUp("stopped", true, 1, 2, 3)
	g.Must("vm", "snapshot", "revert", "web", "two", "--yes", "--timeout", thinPatience)
	g.Must("vm", "stop", "web", "--force")
	g.backUp("reverted", false, 1, 2)
	g.Must("backup", "restore", "stopped", "--replace")
	g.backUp("restored", false, 1, 2, 3)
	g.Must("vm", "start", "web")
	waitRunning(t, g.conn, "web", 5*time.Minute)
}

// startWithBlockStorage starts one node that has the thin pool vg0/thin and the ZFS pool tank.
func startWithBlockStorage(t *testing.T) *guests {
	for _, command := range []string{"/lib/systemd/systemd-udevd --daemon --resolve-names=never", "truncate -s 512M /tmp/vdev",
		"zpool create -m none -o cachefile=none tank /tmp/vdev", "lvm pvcreate -qq /dev/vda", "lvm vgcreate -qq vg0 /dev/vda",
		"lvm lvcreate -qq --type thin-pool --size 512M --poolmetadataspare n --name thin vg0"} {
		words := strings.Fields(command)
		run := exec.Command(words[0], words[1:]...)
		if run.Stderr = os.Stderr; run.Run() != nil {
			t.Fatalf("%s failed", command)
		}
	}
	g := &guests{t: t, lab: lab.StartLibvirt(t, 1)}
	g.Cluster = harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(g.lab.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", g.lab.Sockets()[0]}})
	g.conn = g.Client(time.Minute)
	return g
}

func startOnBlockPools(t *testing.T) *guests {
	g := startWithBlockStorage(t)
	for _, name := range []string{"vmlinuz", "initrd"} {
		g.Must("image", "create", name, "--file", "/"+name, "--format", api.FormatRaw)
	}
	file := filepath.Join(t.TempDir(), "pools.hcl")
	if err := os.WriteFile(file, []byte(blockPoolsFile), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("apply", "-f", file)
	waitRunning(t, g.conn, "web", 5*time.Minute)
	return g
}

// backedUpBlocks is a guest that writes line N to mebibyte N of both its disks.
type backedUpBlocks struct {
	*guests
	store, key string
}

func (g *backedUpBlocks) write(n int) {
	g.asks(fmt.Sprintf("for d in a b; do echo line-%d|dd of=/dev/vd$d bs=512 seek=%d conv=sync,fsync; done; echo wrote-$((%[1]d))", n, n<<11),
		fmt.Sprint("wrote-", n))
}

func (g *backedUpBlocks) backUp(name string, incremental bool, lines ...int) {
	g.t.Helper()
	var b api.Backup
	decode(g.t, g.Must("backup", "create", "web", "--name", name, "-o", "json"), &b)
	g.t.Logf("%s: read %d, added %d in %v; %s", name, b.ReadBytes, b.AddedBytes, b.Duration, b.FullRead)
	if incremental && (b.FullRead != "" || b.ReadBytes > 4*api.MiB) {
		g.t.Errorf("%s is not incremental", name)
	}
	out, want := g.t.TempDir(), make([]byte, 16<<20)
	g.Must("backup", "extract", name, "--url", g.store, "--recovery-key", g.key, "--out", out)
	for _, n := range lines {
		copy(want[n<<20:], fmt.Sprintf("line-%d\n", n))
	}
	for _, disk := range []string{"thin", "zvol"} {
		if got, err := os.ReadFile(filepath.Join(out, disk+".raw")); !bytes.Equal(got, want) {
			g.t.Errorf("disk %s of %s does not have exactly the lines %v (%v)", disk, name, lines, err)
		}
	}
}
