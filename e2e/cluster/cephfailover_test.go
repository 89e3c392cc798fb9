//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// guardedByCeph describes a guest that goes on where its host is cut off.
const guardedByCeph = `
pool "ceph" {
  driver = "rbd"
  rbd {
    monitors  = [%q]
    ceph_pool = %q
    user      = %q
    keyring   = %q
  }
}

pool "before" {
  driver = "rbd"
  rbd {
    monitors  = [%[1]q]
    ceph_pool = "before"
    user      = %[3]q
    keyring   = %[4]q
  }
}

volume "count" {
  pool = "before"
  size = "16MiB"
}

vm "web" {
  cpus   = 1
  memory = "128MiB"
  ha     = "storage"
  disk "root" {
    image = "tiny"
    size  = "64MiB"
    pool  = "ceph"
  }
  disk "count" {
    volume = "count"
  }
}
`

// makeCephHosts makes three nodes, each in a network of its own. Two have libvirt, whose
// guests reach a cluster of Ceph by another way than the nodes reach each other. None has a
// supervisor or a watchdog.
func makeCephHosts(t *testing.T) (*realHosts, *lab.Lab, *lab.Ceph) {
	t.Helper()
	l := lab.StartLibvirt(t, 2)
	ceph := lab.StartCeph(t, l.Nodes()...)
	for _, program := range []string{"rbd", "ceph", "qemu-img"} {
		if _, err := ceph.Program(program); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", ceph.Dir+":"+os.Getenv("PATH"))
	s := &realHosts{supervised: &supervised{}}
	s.site = makeSiteOf(t, func(made *site, i int) {
		n := made.Nodes[i]
		text := fmt.Sprintf("data_dir = %q\nlisten = %q\nadvertise = %q\n", n.DataDir(), n.Address, n.Address)
		if i < len(l.Sockets()) {
			text += fmt.Sprintf("hypervisor = \"libvirt\"\nlibvirt_socket = %q\n", l.Sockets()[i])
		} else {
			text += "hypervisor = \"sim\"\n"
		}
		if err := os.WriteFile(n.ConfigFile(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	s.Must("node", "cordon", s.Nodes[2].Name)
	return s, l, ceph
}

// addCephPool makes a second pool for the same user.
func addCephPool(t *testing.T, ceph *lab.Ceph, name string) {
	t.Helper()
	both := "profile rbd pool=" + ceph.Pool + ", profile rbd pool=" + name
	for _, words := range [][]string{
		{"ceph", "osd", "pool", "create", name, "1", "1"},
		{"ceph", "auth", "caps", "client." + ceph.User, "mon", "profile rbd", "osd", both, "mgr", both},
		{"rbd", "pool", "init", name},
	} {
		if out, err := exec.Command(words[0], append(words[1:], "--conf", ceph.Config)...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v: %s", words, err, out)
		}
	}
}

// TestStorageShutsARealGuestOut cuts the host of a guest off from the cluster, and not from
// Ceph: it writes on until it is shut out, runs elsewhere then, and never writes again. It
// has gone on from a snapshot before, and its disk has moved under it: each made it another one to Ceph.
func TestStorageShutsARealGuestOut(t *testing.T) {
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	harness.Isolated(t, func(t *testing.T) {
		s, l, ceph := makeCephHosts(t)
		addCephPool(t, ceph, "before")
		file := filepath.Join(s.Dir, "guarded.hcl")
		if err := os.WriteFile(file, fmt.Appendf(nil, guardedByCeph, ceph.Monitor, ceph.Pool, ceph.User, ceph.Keyring), 0o600); err != nil {
			t.Fatal(err)
		}
		s.Must("image", "create", "tiny", "--file", guest.Disk, "--format", "qcow2")
		s.Must("apply", "-f", file)
		for _, n := range s.Nodes[:2] {
			harness.Until(t, time.Minute, n.Name+" is of class C", func() (bool, string) {
				r := s.Run("node", "show", n.Name)
				return strings.Contains(r.Stdout, "class C"), r.String()
			})
		}
		waitRunning(t, s.asked(), "web", time.Minute)
		s.enter(s.asked(), "\n", func() {}) // it has booted
		s.keptAndMoved("web", "count", "ceph", api.HAStorage)
		var volume api.Volume
		decode(t, s.Must("volume", "show", "count", "-o", "json"), &volume)
		s.disk = filepath.Join(s.Dir, "count.raw")
		s.fetch = func() {
			_ = os.Remove(s.disk)
			if out, err := exec.Command("rbd", "--conf", ceph.Config, "export", "--no-progress", ceph.Pool+"/volume-"+volume.ID, s.disk).CombinedOutput(); err != nil {
				t.Fatalf("read the guest's disk: %v: %s", err, out)
			}
		}
		was := s.runs(0)
		if was.Guard != api.HAStorage || len(was.Holders) < 2 {
			t.Fatalf("it runs as %+v", was)
		}
		i := s.index(s.Node(was.Owner))
		epoch, began := s.node(i).Epoch, time.Now()
		s.isolate(i)
		s.counts() // on a host that nobody hears
		s.elsewhere(was, "a host was cut off from the cluster alone", began, s.started(was, began))
		s.counts()
		s.heal(i)
		harness.Until(t, 3*time.Minute, "the host is back, and has ended the guest", func() (bool, string) {
			n, daemon := s.node(i), (&guests{t: t, lab: l}).daemon(i)
			_, err := daemon.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(was.Name)))
			return n.Epoch > epoch && n.Lease == api.NodeLive && err != nil, fmt.Sprintf("epoch %d, %s, domain %v", n.Epoch, n.Lease, err)
		})
		s.counts()
	})
}
