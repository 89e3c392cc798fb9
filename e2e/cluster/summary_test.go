//go:build e2e

package cluster_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestSummariesFollowAJobAndALostNode(t *testing.T) {
	t.Parallel()
	c := &faultCluster{Cluster: harness.Start(t, harness.Options{}), t: t, dir: t.TempDir()}
	c.says("cluster status", "!only node")
	c.do("pool create nfs --shared --path "+c.dir, "node cordon node1", "node cordon node2",
		"vm create web --memory 64MiB --disk 8MiB --pool nfs", "vm create files --memory 64MiB --disk 8MiB",
		"node uncordon node1", "vm create shop --memory 64MiB -l team=web --node node1",
		"job schedule lights-out --action stop --vms team=web", "job execute lights-out --wait")
	for _, command := range []string{"diagnose", "why", "history"} {
		c.says(command+" vm/shop -o json", "job default/lights-out (run 1)")
	}

	c.Node("node3").Kill()
	c.Leader(c.Others(c.Node("node3"))...)
	c.awaitText("health node/node3", "is unreachable")
	c.says("diagnose node/node3", "!has not reported", "!registered", "!largest")
	c.says("volume list", "files-root unknown", "web-root ready")
	c.says("health", "FAILING node/node3", api.EventVMDown, "!FAILING vm/")
}
