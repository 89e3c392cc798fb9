//go:build lab

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// startUnprivilegedGuests starts one node with Debian's defaults: QEMU runs as libvirt-qemu, and libvirt changes owners.
func startUnprivilegedGuests(t *testing.T) *guests {
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	lab.Require(t)
	guest := lab.TinyGuestFor(t)
	l := lab.StartLibvirt(t, 1)
	host := l.Nodes()[0]
	config := filepath.Join(host.Dir, "etc", "qemu.conf")
	edit := strings.NewReplacer(`"root"`, `"libvirt-qemu"`, "dynamic_ownership = 0", "dynamic_ownership = 1")
	if err := errors.Join(os.WriteFile(config, []byte(edit.Replace(readFile(t, config))), 0o600), host.Kill(),
		host.Restart(t.Context())); err != nil {
		t.Fatal(err)
	}
	g := &guests{t: t, lab: l}
	g.endAddressServers()
	g.Cluster = harness.Start(t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--image", "tiny=" + guest.Disk, "--libvirt-socket", host.Socket}})
	g.conn = g.Client(20 * time.Second)
	return g
}

func TestOtherUsersCannotReadANodeWithRealGuests(t *testing.T) {
	t.Parallel()
	g := startUnprivilegedGuests(t)
	u := useNode(t, g.Cluster, `image = "tiny"`)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	pid := g.qemu()
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)); err != nil || strings.Contains(string(status), "\nUid:\t0\t") {
		t.Fatalf("QEMU must run as an unprivileged user: %v", err)
	}
	forDnsmasq := []string{"networks", "networks/dv*"}
	u.checkPrivate("after its use", forDnsmasq...)
	g.asks(takesAddress, `got-10\.80\.0\.`)

	u.restart(openAll + "; chown :0 pools domains; chmod 711 pools domains")
	g.same(t, pid)
	g.Must("vm", "snapshot", "create", "web", "after")
	u.checkPrivate("after a start with open modes", forDnsmasq...)

	g.Must("vm", "create", "late", "--memory", "128MiB", "--image", "tiny", "--user-data", writeTemporary(t, "#cloud-config\n"))
	g.saysVM(t, "late", "local-hostname: late") // a new QEMU has opened its image, its disk and its seed
}
