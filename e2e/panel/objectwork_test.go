//go:build e2e

package panel_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestWorkIsOfferedWhereItsObjectIs(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Nodes: 1})
	c.Nodes[0].Configure("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\n")
	nas := t.TempDir()
	if err := os.WriteFile(filepath.Join(nas, ".debvisor-shared"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("pool", "create", "nas", "--path", nas, "--shared")
	c.Must("network", "create", "private", "--driver", "nat", "--subnet", "10.80.0.0/24")
	c.Must("network", "create", "office", "--driver", "vlan", "--bridge", "br0", "--vlan", "7")
	for _, vm := range []string{"cache", "web"} {
		c.Must("vm", "create", vm, "--memory", "128MiB", "--disk", "16MiB", "--network", "private", "--wait")
	}
	browse(t, c, "objectwork.mjs", shots(t, "objectwork"))
}
