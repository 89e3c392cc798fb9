//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestMigrationsUseTheirOwnNetwork counts the bytes on a second link between two nodes.
func TestMigrationsUseTheirOwnNetwork(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSiteOf(t, func(s *site, i int) {
			n := s.Nodes[i]
			text := fmt.Sprintf("data_dir = %q\nlisten = \"0.0.0.0:7443\"\nadvertise = %q\nhypervisor = \"sim\"\n", n.DataDir(), n.Address)
			if err := os.WriteFile(n.ConfigFile(), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		})
		harness.IP(t, "link", "add", "fast", "netns", netns(0), "type", "veth", "peer", "fast", "netns", netns(1))
		for i := range 2 {
			harness.IP(t, "-n", netns(i), "address", "add", fmt.Sprintf("10.9.0.%d/24", i+1), "dev", "fast")
			harness.IP(t, "-n", netns(i), "link", "set", "fast", "up")
		}
		s.Must("node", "cordon", "node2")
		s.Must("node", "cordon", "node3")
		s.Must("vm", "create", "web", "--memory", "8GiB", "--disk", "16MiB")
		s.Must("node", "uncordon", "node2")
		s.Must("node", "uncordon", "node3")
		s.Must("cluster", "set", "--migration-network", "10.9.0.0/24")
		if r := s.Run("vm", "migrate", "web", "--copy-storage", "--to", "node3", "--plan"); !strings.Contains(r.Stderr, "10.9.0.0/24") {
			t.Errorf("a node outside the network is accepted:\n%v", r)
		}
		s.Must("vm", "migrate", "web", "--copy-storage", "--to", "node2")
		if sent := sentOn(t, netns(0), "fast"); sent < 8<<10 { // the simulator sends a byte for each MiB
			t.Errorf("the migration network carried %d bytes", sent)
		}
		s.Must("cluster", "set", "--migration-compression", "zstd")
		s.Must("vm", "migrate", "web", "--copy-storage", "--to", "node1")
		s.Must("vm", "stop", "web")
		s.Must("vm", "migrate", "web", "--copy-storage", "--to", "node2")
	})
}

func sentOn(t *testing.T, namespace, link string) int {
	t.Helper()
	out, err := exec.Command("ip", "-n", namespace, "-json", "-stats", "link", "show", link).Output()
	if err != nil {
		t.Fatal(err)
	}
	var links []struct {
		Stats64 struct{ TX struct{ Bytes int } }
	}
	if err := json.Unmarshal(out, &links); err != nil {
		t.Fatal(err)
	}
	return links[0].Stats64.TX.Bytes
}
