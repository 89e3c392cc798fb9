//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestTheDiskOfAPendingVMGrowsLater(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 2)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	nas := t.TempDir()
	writeIn(t, nas, ".debvisor-shared", "")
	u.must("pool create nas --shared --path " + nas)
	u.must("vm create db --memory 64MiB --disk 4MiB --pool nas --node node1")
	u.must("vm stop db")
	u.must("node cordon node1")
	u.must("node cordon node2")
	u.must("vm set db --node node2")
	u.must("vm start db --no-wait")
	u.eventually("the VM has no node", func() bool { return strings.Contains(u.must("vm show db -o json").out, `"pending"`) })
	u.says("volume resize db-root --size 8MiB", "when its VM has a node")
	u.must("node uncordon node2")
	u.eventually("the disk has grown", func() bool {
		var v volumeRow
		decodeJSON(t, u.must("volume show db-root -o json"), &v)
		return v.Replica.SizeBytes == v.SizeBytes
	})
}
