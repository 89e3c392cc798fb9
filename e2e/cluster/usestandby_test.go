//go:build e2e

package cluster_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestAVMWithAStandbyIsExportedClonedRevertedAndErased(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	run := func(line string, more ...string) string {
		t.Helper()
		result := c.Run(append(strings.Fields("--tenant shop "+line), more...)...)
		if result.Status != 0 {
			t.Fatal(result)
		}
		return result.Stdout
	}
	file := filepath.Join(t.TempDir(), "db.hcl")
	apply := func(block string) {
		text := "vm \"db\" {\ncpus = 1\nmemory = \"64MiB\"\ndisk \"root\" { size = \"1MiB\" }\n" + block + "\n}"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		run("apply -f", file)
	}
	c.Must("tenant", "create", "shop")
	apply("standby {}")
	run("standby sync db")
	if text := run("volume list -o hcl") + run("backup-store list -o hcl"); text != "" {
		t.Errorf("the cluster's own objects are exported:\n%s", text)
	}
	var vm api.Meta
	if err := json.Unmarshal([]byte(run("vm show db -o json")), &vm); err != nil {
		t.Fatal(err)
	}
	apply("")
	run("revert vm/db --to", strconv.FormatUint(vm.Modified, 10))
	run("vm snapshot create db before") // it stays in the volume that becomes the standby
	run("drill db --yes")
	run("vm stop db")
	run("vm clone db twin")
	export := filepath.Join(t.TempDir(), "db")
	run("vm export db --out", export)
	run("vm import --name third", export)
	for _, name := range []string{"db", "twin", "third"} {
		run("standby sync", name)
	}
	c.Must("tenant", "erase", "shop", "--yes")
}
