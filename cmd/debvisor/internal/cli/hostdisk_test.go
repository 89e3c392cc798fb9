//go:build linux

package cli

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestBlankDisksBecomeAPool(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 2, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	uses := func(node, want string) {
		t.Helper()
		var list api.NodeDisks
		if err := json.Unmarshal([]byte(u.must("node disks "+node+" -o json").out), &list); err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, d := range list.Disks {
			got = append(got, d.Use)
		}
		if strings.Join(got, " ") != want {
			t.Fatalf("%s has %q, want %q", node, got, want)
		}
	}
	const setup = "pool setup vms --node node1 --disk SIM-NODE1-B --disk "
	u.says(setup+"SIM-NODE1-C --plan", "sdb", "sdc", "Simulated disk", "1 TiB", "mirror")
	u.exits(statusConflict, setup+"SIM-NODE1-A", "mounted")
	u.exits(statusConflict, setup+"SIM-NODE1-D", "ext4")
	u.exits(statusConflict, setup+"SIM-NODE1-C --driver zfs", "ZFS")
	u.exits(statusNotFound, setup+"SIM-NODE2-C")
	u.exits(statusError, setup+"SIM-NODE1-B")
	u.exits(statusError, setup+"SIM-NODE1-C --disk SIM-NODE1-D")
	u.exits(statusError, "pool setup local --node node1 --disk SIM-NODE1-B")
	u.exits(statusNotFound, "pool show vms")
	uses("node1", "system blank blank foreign")

	u.must(setup + "SIM-NODE1-C --request-id first")
	u.must(setup + "SIM-NODE1-C --request-id first")
	u.must(setup + "SIM-NODE1-C")
	uses("node1", "system pool pool foreign")
	u.must("pool setup vms --node node2 --disk SIM-NODE2-C")
	uses("node2", "system blank pool foreign")
	u.says("pool list", "node1,node2")
	u.exits(statusConflict, "pool setup vms --node node2 --disk SIM-NODE2-B", "already exists")

	u.exits(statusConflict, "node wipe-disk node1 SIM-NODE1-A --yes", "mounted")
	u.exits(statusConflict, "node wipe-disk node1 SIM-NODE1-B --yes", "pool")
	u.exits(statusUsage, "node wipe-disk node1 SIM-NODE1-D", "--yes")
	u.must("node wipe-disk node1 SIM-NODE1-D --yes")
	u.must("pool delete vms")
	uses("node1", "system foreign foreign blank")
	u.exits(statusConflict, setup+"SIM-NODE1-C", "LVM")
}
