//go:build lab

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestSelftestChecks(t *testing.T) {
	lab.Require(t)
	g := &guests{t: t, lab: lab.StartLibvirt(t, 3)}
	g.endAddressServers()
	addresses, err := g.lab.Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var args []string
	for i, socket := range g.lab.Sockets() {
		args = append(args, "--libvirt-socket", socket, "--overlay-address", addresses[i])
	}
	g.Cluster = harness.Start(t, harness.Options{Hypervisor: "libvirt", Args: args, Dir: filepath.Join(g.lab.Dir(), "cluster")})
	store := filepath.Join(g.lab.Dir(), "store")
	g.Must("backup-store", "create", "vault", "--url", store, "--out", filepath.Join(t.TempDir(), "key"))
	g.Must("doctor", "--client", "--smoke")
	wantChecks(t, g.Cluster, map[string]string{"pool local": "ok", "migration": "ok", "backup": "ok", "restore": "ok", "overlay": "ok"})

	wantChecks(t, g.Cluster, map[string]string{"backup": "ok", "restore": "failed"}, func(p *harness.Process) {
		listed := func(text string) func() (bool, string) {
			return func() (bool, string) { return strings.Contains(g.Must("backup", "list").Stdout, text), p.Log() }
		}
		harness.Until(t, selftestPatience, "the backup begins", listed("selftest-"))
		_ = syscall.Kill(p.PID(), syscall.SIGSTOP) // if it has ended, the restore has not failed
		defer func() { _ = syscall.Kill(p.PID(), syscall.SIGCONT) }()
		harness.Until(t, selftestPatience, "the backup is ready", listed(api.BackupReady))
		breakDirectory(t, store)
	})

	g.inNetwork(0, "ip link set to-node3 mtu 1400")
	breakDirectory(t, filepath.Join(g.Node("node3").DataDir(), "pools", "local"))
	want := map[string]string{"pool local on node2": "ok", "pool local on node3": "failed", "migration node2 to node3": "failed",
		"migration node2 to node1": "ok", "backup": "failed", "overlay": "failed", "kvm node1": "ok"}
	if strings.Contains(g.Must("node", "show", "node1", "-o", "json").Stdout, `"tcg"`) {
		want["kvm node1"] = "failed"
	}
	wantChecks(t, g.Cluster, want)
}

// breakDirectory puts a file in its place, so that nobody can create it again.
func breakDirectory(t *testing.T, dir string) {
	if err := os.Rename(dir, dir+".gone"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
}
