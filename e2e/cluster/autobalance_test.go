//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAutomaticBalancingMovesOneVMAndExplainsIt(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		const vms = 8
		s := makeSiteOf(t, func(s *site, i int) {
			n := s.Nodes[i]
			text := fmt.Sprintf("data_dir = %q\nlisten = %q\nhypervisor = \"sim\"\nsim {\n  cpus = 4\n}\n", n.DataDir(), n.Address)
			if err := os.WriteFile(n.ConfigFile(), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		})
		s.Must("node", "cordon", "node2")
		s.Must("node", "cordon", "node3")
		for i := range vms {
			s.Must("vm", "create", fmt.Sprint("web", i), "--cpus", "2", "--memory", "64MiB")
		}
		s.Must("node", "uncordon", "node2")
		s.Must("cluster", "set", "--balance", "auto", "--balance-after", "1m", "--balance-threshold-percent", "10")
		harness.Until(t, 3*time.Minute, "a VM has moved", func() (bool, string) {
			harness.Pause(time.Second)
			return strings.Contains(s.Must("vm", "list").Stdout, "node2"), s.Run("health", "--all").Stdout
		})
		explained := 0
		for i := range vms {
			why := s.Must("why", fmt.Sprint("vm/web", i)).Stdout
			if strings.Contains(why, "automatic balancing: CPU usage") {
				t.Log(why)
				explained++
			}
		}
		if explained != 1 {
			t.Errorf("why explains %d moves, want 1", explained)
		}
		contains(t, s.Run("health", "--all"), "automatic balancing is")
	})
}
