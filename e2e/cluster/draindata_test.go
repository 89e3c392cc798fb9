//go:build e2e

package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestADrainLeavesOnlyTheDataThatItNames(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	for _, line := range []string{
		"vm create mirrored --memory 64MiB --disk 4MiB --node node1",
		"node cordon node3",
		"vm set mirrored --node= --standby-rpo 10m",
		"standby sync mirrored",
		"node cordon node1",
		"vm create undeleted --memory 64MiB --disk 4MiB",
		"node undrain node1",
		"node undrain node3",
		"vm stop undeleted",
		"vm delete undeleted --yes",
		"trash restore vm/undeleted",
		"vm clone undeleted cloned",
		"volume create detached --size 4MiB --node node2",
	} {
		c.Must(strings.Fields(line)...)
	}
	drained := c.Must("node", "drain", "node2")
	contains(t, drained, "default/detached")
	replicas, err := client.Resource[api.Replica](c.Client(10*time.Second), api.KindReplica).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range replicas.Items {
		if r.Kind == api.KindVolume && r.Node == "node2" && !r.Delete && !r.Trashed && r.Of != "default/detached" {
			t.Errorf("%s is still on node2", r.Of)
		}
	}
}
