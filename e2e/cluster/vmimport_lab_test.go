//go:build lab

package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// importTwiceInto interrupts an import into a pool, resumes it, and compares the disk with its source.
func importTwiceInto(t *testing.T, c *harness.Cluster, pool string) {
	s := newImportSource(t, c, pool)
	s.pool = pool
	node := c.Nodes[0]
	s.abandon(node, node)
	if at, err := s.send(node, node, nil); err != nil || at <= 0 {
		t.Fatalf("the repeated import began at %d, and ended with %v", at, err)
	}
	s.compare()
}

func TestImportIntoCeph(t *testing.T) {
	lab.Require(t)
	l := lab.StartLibvirt(t, 1)
	ceph := lab.StartCeph(t, l.Nodes()...)
	for _, program := range []string{"rbd", "ceph", "qemu-img", "qemu-nbd"} {
		if _, err := ceph.Program(program); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", ceph.Dir+":"+os.Getenv("PATH"))
	c := harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	c.Must("pool", "create", "ceph", "--driver", "rbd", "--monitor", ceph.Monitor, "--ceph-pool", ceph.Pool, "--user", ceph.User,
		"--keyring", ceph.Keyring)
	importTwiceInto(t, c, "ceph")
	if disks := volumesOf(t, ceph); len(disks) != 1 {
		t.Errorf("Ceph has the volumes %v, want one", disks)
	}
}
