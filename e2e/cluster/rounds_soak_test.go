//go:build soak

package cluster_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const unlikePoolsVM = `
vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" {
    size  = "16MiB"
    cache = "writeback" # the host's files are in memory, which has no direct I/O
  }
}
`

// TestSoakRoundsBetweenAFileAndLVM replicates a qcow2 file to a thin volume and back, on Debian's kernel. QEMU runs, but with no
// operating system, which would take minutes to boot there. So the test writes to the disk between two starts.
func TestSoakRoundsBetweenAFileAndLVM(t *testing.T) {
	if !lab.OnHost() {
		lab.Require(t)
		host := thinHost(t)
		host.Programs = append(host.Programs, "qemu-nbd", "qemu-io", "thin_delta", "thin_dump", "dmsetup")
		host.Retest(t, "^TestSoakRoundsBetweenAFileAndLVM$")
		return
	}
	run := func(program string, args ...string) string {
		t.Helper()
		out, err := exec.Command(program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s %v: %v: %s", program, args, err, out)
		}
		return string(out)
	}
	run("lvm", "vgcreate", "-qq", "vg0", "/dev/vda")
	run("lvm", "lvcreate", "-qq", "--type", "thin-pool", "--size", "512M", "--poolmetadataspare", "n", "--name", "thin", "vg0")
	l := lab.StartLibvirt(t, 2)
	r := replicated{harness.Start(t, harness.Options{Nodes: 2, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0], "--libvirt-socket", l.Sockets()[1]}}), t}
	r.Must("pool", "create", "thin", "--driver", "lvm-thin", "--volume-group", "vg0", "--thin-pool", "thin", "--node", "node2")
	r.Must("node", "cordon", "node2")
	r.apply(unlikePoolsVM)
	r.Must("node", "uncordon", "node2")
	r.Must("vm", "set", "web", "--standby-rpo", "1h", "--standby-pool", "thin")
	r.Must("standby", "sync", "web")
	file := r.file("web-root")
	device := r.glob("/dev/vg0", "*"+r.volumeID(r.status().Volumes[0]))[0]
	for i, disk := range []struct{ format, path string }{{"qcow2", file}, {"raw", device}} {
		r.Must("vm", "stop", "web", "--force")
		if i > 0 {
			r.Must("standby", "promote", "web", "--yes")
		}
		r.Must("standby", "sync", "web")
		run("qemu-io", "-f", disk.format, "-c", "write -z 1M 256k", "-c", fmt.Sprintf("write -P %d %[1]dM 512k", i+1), disk.path)
		r.Must("vm", "start", "web")
		r.Must("standby", "sync", "web")
		run("qemu-img", "compare", "-U", "-f", "qcow2", "-F", "raw", file, device)
		t.Logf("from %s: %+v", disk.format, r.status())
	}
	if volumes := run("lvm", "lvs", "--noheadings", "-o", "lv_name", "vg0"); strings.Count(volumes, "\n") > 3 {
		t.Errorf("want the pool, the volume and one change mark, got:\n%s", volumes)
	}
}
