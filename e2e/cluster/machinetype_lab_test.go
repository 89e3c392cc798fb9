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

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const otherHardware = `
vm "windows" {
  cpus     = 1
  memory   = "256MiB"
  os       = "windows"
  firmware = "uefi"
  tpm      = true
  disk "root" { size = "16MiB" }
  nic { network = "lan" }
}

vm "legacy" {
  cpus    = 1
  memory  = "32MiB"
  machine = "i440fx"
  disk "root" { size = "16MiB" }
  nic { network = "lan" }
}
`

// TestDrainsBetweenDebian12And13 has node1 on Debian 12, and node2 on Debian 13. One guest counts on its disk, its console and the
// network throughout. The others have nothing to boot, and other hardware.
func TestDrainsBetweenDebian12And13(t *testing.T) {
	t.Run("StartedOn13", func(t *testing.T) { drainOverAndBack(t, "node2", "node1", "node2").newestIsStranded() })
	t.Run("StartedOn12", func(t *testing.T) { drainOverAndBack(t, "node1", "node2", "node1") })
}

// drainOverAndBack starts guests on the first node of a route, and drains each onto the next.
func drainOverAndBack(t *testing.T, route ...string) mixed {
	g := &counting{guests: startGuestsOn(t, 2)}
	m := mixed{g.Cluster, t, g.conn}
	requireDebian12(t, m)
	g.lan = startLAN(t, g.lab.Nodes()...)
	if err := g.lab.Nodes()[1].RestartBehind(t.Context(), debian13(t)); err != nil {
		t.Fatal(err)
	}
	m.awaitNewest("node2", true)
	m.do("node cordon " + route[1])
	m.do("apply -f " + hclFile(t, travellerFile+otherHardware))
	others := map[string]string{"windows": "pc-q35-7.2", "legacy": "pc-i440fx-7.2"}
	if route[0] == "node1" {
		m.do("vm create imported --memory 32MiB --machine-version 8.1")
		others["imported"] = "pc-q35-7.2"
	}
	started := map[string]time.Time{}
	for name, machine := range others {
		started[name] = m.runs(name, route[0], machine).StartedAt
	}
	g.vm = m.runs("web", route[0], "pc-q35-7.2")
	g.booted(t)
	g.say(countOn)
	g.counts(t)
	g.runner = watchRunner(t, g.guests)
	for n, to := range route[1:] {
		m.do("node uncordon " + to)
		r := m.do("node drain " + route[n])
		g.arrived(t, to)
		for name, machine := range others {
			if !m.runs(name, to, machine).StartedAt.Equal(started[name]) {
				t.Errorf("%s was restarted on its way to %s", name, to)
			}
		}
		g.expect(fmt.Sprintf(compareDisk, g.last), "DISK-WHOLE")
		g.runner.check(t)
		g.lan.check(t)
		t.Logf("%s%d guests went from %s to %s in %v", lab.Note, len(others)+1, route[n], to, r.Took.Round(time.Second))
		if others["imported"] != "" && to == "node2" {
			m.do("vm set imported --memory 64MiB") // its definition now has a machine type that node1 lacks
		}
	}
	return m
}

func hclFile(t *testing.T, text string) string {
	file := filepath.Join(t.TempDir(), "vms.hcl")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func requireDebian12(t *testing.T, m mixed) {
	var version string
	harness.Until(t, time.Minute, "node1 reports its hypervisor", func() (bool, string) {
		n, _, err := client.Resource[api.Node](m.conn, api.KindNode).Get(t.Context(), "", "node1", client.ReadOptions{})
		if err != nil {
			return false, err.Error()
		}
		version = n.Hypervisor.Version
		return version != "", version
	})
	if !strings.Contains(version, "QEMU 7.2.") {
		t.Skip("requires Debian 12's QEMU 7.2")
	}
}

// debian13 returns the script that runs a command on Debian 13, once that has built its root.
func debian13(t *testing.T) string {
	script := filepath.Join(harness.Root(t), "e2e", "setup", "debian13.sh")
	if out, err := exec.CommandContext(t.Context(), script, "true").CombinedOutput(); err != nil {
		t.Fatalf("build Debian 13: %v: %s", err, out)
	}
	return script
}
