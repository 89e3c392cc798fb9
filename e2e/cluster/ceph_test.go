//go:build lab

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// cephFile is the VM of the README with its disk in a pool of Ceph.
const cephFile = `
pool "ceph" {
  driver = "rbd"
  rbd {
    monitors  = [%q]
    ceph_pool = %q
    user      = %q
    keyring   = %q
  }
}

vm "web" {
  cpus   = 1
  memory = "128MiB"
  disk "root" {
    image = "tiny"
    size  = "256MiB"
    pool  = "ceph"
  }
}
`

const (
	// countInCeph makes the guest write one number after another to its disk, each
	// to a sector of its own, and say so once the disk has it.
	countInCeph = `(n=0;while :;do n=$((n+1));echo $n|dd of=/dev/vda bs=512 seek=$((400000+n)) conv=sync,fsync 2>/dev/null&&echo "wrote $n";usleep 200000;done)&`
	// compareCeph makes it compare its disk, and not what it remembers of it, with
	// what it has written. The mark is split so that the echo of the line has none.
	compareCeph = `echo 3 >/proc/sys/vm/drop_caches;dd if=/dev/vda bs=512 skip=400001 count=%d 2>/dev/null|tr -d '\000' >/tmp/a;seq 1 %[1]d >/tmp/b;cmp /tmp/a /tmp/b&&echo DISK''-WHOLE||echo DISK''-TORN`
)

// writesOn waits until the guest says that its disk has a number above all before.
func (g *counting) writesOn(t *testing.T) {
	t.Helper()
	was := g.last
	g.onConsole(true, "", func(seen string) bool {
		for _, m := range wroteLine.FindAllStringSubmatch(seen, -1) {
			if n, err := strconv.Atoi(m[1]); err == nil {
				g.last = max(g.last, n)
			}
		}
		return g.last > was
	})
}

// came checks that the guest that was moved executes where it came to, alone.
func (g *counting) came(t *testing.T, to string) {
	t.Helper()
	source := g.daemon(g.owner())
	harness.Until(t, time.Minute, "the source has let go of the guest", func() (bool, string) {
		_, err := source.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(g.vm.Name)))
		return err != nil, fmt.Sprint(err)
	})
	if is := waitRunning(t, g.conn, "web", time.Minute); is.Owner != to || !is.StartedAt.Equal(g.vm.StartedAt) || g.qemu() == 0 {
		t.Fatalf("the instance was %+v and is %+v, want it on %s", g.vm, is, to)
	}
	g.writesOn(t)
}

// TestRealGuestLivesOnCeph takes a guest whose disk is in Ceph through its life
// on two nodes: from a file of HCL, to the other node without copying and with its
// snapshot, its disk larger, into a file, out of it as an export, and back under it,
// back to where it was with its memory, beside a copy that was imported, and away
// with all of it.
func TestRealGuestLivesOnCeph(t *testing.T) {
	lab.Require(t)
	guest, l := lab.TinyGuestFor(t), lab.StartLibvirt(t, 2)
	ceph := lab.StartCeph(t, l.Nodes()...)
	// The agents run where the cluster is not reached: their programs are sent there.
	for _, program := range []string{"rbd", "ceph", "qemu-img", "qemu-nbd"} {
		if _, err := ceph.Program(program); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", ceph.Dir+":"+os.Getenv("PATH"))
	args := []string{"--log-level", "debug", "--image", "tiny=" + guest.Disk}
	for _, s := range l.Sockets() {
		args = append(args, "--libvirt-socket", s)
	}
	c := harness.Start(t, harness.Options{Nodes: 2, Hypervisor: "libvirt", Args: args, Dir: filepath.Join(l.Dir(), "cluster")})
	g := &counting{guests: &guests{Cluster: c, t: t, lab: l, conn: c.Client(20 * time.Second)}}

	file := filepath.Join(t.TempDir(), "ceph.hcl")
	if err := os.WriteFile(file, fmt.Appendf(nil, cephFile, ceph.Monitor, ceph.Pool, ceph.User, ceph.Keyring), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("apply", "-f", file)
	contains(t, g.Must("plan", "-f", file), "0 to create, 0 to update, 0 to delete")
	g.vm = waitRunning(t, g.conn, "web", 2*time.Minute)
	g.booted(t)
	g.say(countInCeph)
	g.writesOn(t)
	if disks := volumesOf(t, ceph); len(disks) != 1 {
		t.Fatalf("Ceph has the volumes %v, want one", disks)
	}
	contains(t, g.Must("pool", "list"), "rbd", "% of")

	g.Must("vm", "snapshot", "create", "web", "before")
	to := g.Others(g.Node(g.vm.Owner))[0].Name
	r := g.Must("vm", "migrate", "web", "--to", to) // without leave to copy
	t.Logf("migrated within %v", r.Took.Round(time.Millisecond))
	g.came(t, to)
	g.Must("vm", "snapshot", "delete", "web", "before", "--yes")

	exported := filepath.Join(t.TempDir(), "export")
	g.Must("volume", "grow", "web-root", "--size", "320MiB")
	harness.Until(t, time.Minute, "the guest sees a larger disk", func() (bool, string) {
		r := g.Run("volume", "show", "web-root", "-o", "json")
		return strings.Contains(r.Stdout, fmt.Sprint(320*api.MiB)), r.String()
	})
	for _, pool := range []string{"local", "ceph"} {
		r := g.Must("volume", "move", "web-root", "--pool", pool)
		t.Logf("moved to pool %s within %v", pool, r.Took.Round(time.Millisecond))
		if disks := volumesOf(t, ceph); len(disks) != map[string]int{"ceph": 1}[pool] {
			t.Errorf("with the disk in pool %s Ceph has the volumes %v", pool, disks)
		}
		if pool == "local" {
			g.Must("vm", "export", "web", "--to", exported)
		}
	}
	g.writesOn(t)
	other := g.Others(g.Node(to))[0].Name
	g.remembers(t, other)
	g.imported(t, exported, to)
	g.expect(fmt.Sprintf(compareCeph, g.last), "DISK-WHOLE")
	g.deletedFromCeph(t, ceph)
}

// deletedFromCeph deletes everything, restores the guest from the trash, and purges it.
func (g *counting) deletedFromCeph(t *testing.T, ceph *lab.Ceph) {
	t.Helper()
	for _, row := range [][]string{{"vm", "web"}, {"vm", "copy"}, {"image", "tiny"}} {
		g.Must(row[0], "delete", row[1], "--yes")
	}
	g.Must("trash", "restore", "vm/web") // without its image
	g.vm = waitRunning(t, g.conn, "web", 2*time.Minute)
	g.booted(t)
	g.expect(fmt.Sprintf(compareCeph, g.last), "DISK-WHOLE")
	g.Must("vm", "delete", "web", "--yes", "--purge")
	g.Must("trash", "purge", "vm/copy", "--yes")
	harness.Until(t, time.Minute, "Ceph holds nothing any more", func() (bool, string) {
		left := imagesOf(t, ceph)
		return len(left) == 0, fmt.Sprint(left)
	})
}

// remembers lets the guest go on from its memory, which it has taken along to the other
// node.
func (g *counting) remembers(t *testing.T, other string) {
	t.Helper()
	g.Must("vm", "snapshot", "create", "web", "s1", "--memory")
	g.writesOn(t)
	g.Must("vm", "migrate", "web", "--to", other)
	g.Must("vm", "snapshot", "revert", "web", "s1", "--safety=false", "--yes")
	g.writesOn(t) // one that was started anew would not count
	g.Must("vm", "snapshot", "delete", "web", "s1", "--yes")
}

// imported brings in what was exported of the running guest, beside it, while the
// other node takes nothing. Then the cluster finds that uneven, and moves one there.
func (g *counting) imported(t *testing.T, dir, other string) {
	t.Helper()
	g.Must("node", "cordon", other)
	g.Must("vm", "import", dir, "--name", "copy", "--pool", "ceph")
	g.Must("vm", "start", "copy")
	g.Must("node", "uncordon", other)
	harness.Until(t, 4*time.Minute, "the imported guest is ready", func() (bool, string) {
		r := g.Run("vm", "console", "copy", "--replay", "--no-input", "--until", "GUEST-READY", "--timeout", "50s")
		return r.Status == 0 && strings.Contains(r.Stdout, "GUEST-READY"), r.String()
	})
	if web, twin := instanceOf(t, g.conn, "web"), instanceOf(t, g.conn, "copy"); web.Owner != twin.Owner {
		t.Fatalf("web is on %s and its copy on %s, which took nothing", web.Owner, twin.Owner)
	}
	contains(t, g.Must("balance"), other)
	g.Must("balance", "--run", "--yes")
	web, twin := waitRunning(t, g.conn, "web", time.Minute), waitRunning(t, g.conn, "copy", time.Minute)
	if web.Owner == twin.Owner || web.Restarts+twin.Restarts > 0 {
		t.Errorf("after the balance web is %+v, and its copy %+v", web, twin)
	}
	g.writesOn(t)
}

// imagesOf is every image of the Ceph pool.
func imagesOf(t *testing.T, ceph *lab.Ceph) []string {
	t.Helper()
	out, err := exec.Command("rbd", "--conf", ceph.Config, "ls", "--format", "json", ceph.Pool).Output()
	var names []string
	if err == nil {
		err = json.Unmarshal(out, &names)
	}
	if err != nil {
		t.Fatalf("list images of Ceph: %v", err)
	}
	return names
}

func volumesOf(t *testing.T, ceph *lab.Ceph) []string {
	t.Helper()
	var out []string
	for _, name := range imagesOf(t, ceph) {
		if strings.HasPrefix(name, "volume-") {
			out = append(out, name)
		}
	}
	return out
}
