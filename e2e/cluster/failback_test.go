//go:build e2e

package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// shopOnTwoHosts replicates the VMs "fine" and "stuck" from the east. It returns the node that "stuck" is pinned to.
func shopOnTwoHosts(t *testing.T) (east, west *dcRegion, host *harness.Node) {
	east = startDC(t, "east", 3)
	west = startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	east.do("vm create fine --memory 64MiB --disk 8MiB --node node2")
	east.do("vm create stuck --memory 64MiB --disk 8MiB --firmware uefi --node node1")
	east.do("replication setup shop --to west --rpo 1h --vms fine,stuck")
	east.syncTo(west)
	return east, west, east.Node("node1")
}

func (r *dcRegion) lose(host *harness.Node) {
	host.Kill()
	harness.Until(r.t, time.Minute, "the node is lost", func() (bool, string) {
		n, _, err := client.Resource[api.Node](r.conn, api.KindNode).Get(r.t.Context(), "", host.Name, client.ReadOptions{})
		return err == nil && n.Lease != api.NodeLive, fmt.Sprint(err)
	})
}

func TestAFailbackRebuildsTheStandbysOfADeadHost(t *testing.T) {
	t.Parallel()
	east, west, host := shopOnTwoHosts(t)
	east.do("failover execute shop --yes")
	west.syncTo(east)
	east.runs() // the test's clones have ended
	east.lose(host)
	west.write("stuck-root", "west")
	west.do("failover back shop --yes")
	east.runs("fine", "stuck")
	east.holds("stuck-root", "west")
}

func TestOnlyAFailbackThatNamesThemDeletesTheSnapshotsOnADeadHost(t *testing.T) {
	t.Parallel()
	for _, saved := range []bool{true, false} {
		t.Run(fmt.Sprint("saved: ", saved), func(t *testing.T) {
			t.Parallel()
			east, west, _ := shopOnTwoHosts(t)
			host := east.Node("node2") // not that of the store
			east.do("vm snapshot create fine audit")
			if saved {
				east.do("failover execute shop --yes")
				west.syncTo(east)
				east.runs() // the test's clones have ended
				east.lose(host)
				east.fails("failover test shop --yes")
			} else {
				east.lose(host)
				west.do("failover execute shop --force --yes")
				east.do("node confirm-off node2 --yes")
			}
			harness.Until(t, time.Minute, "the status names the snapshots", func() (bool, string) {
				status := east.do("replication status").Stdout
				return strings.Contains(status, "snapshots"), status
			})
			hasText(t, west.do("failover back shop --plan").Stdout, "fine.audit")
			_, err := west.conn.Call(t.Context(), http.MethodPost, "/v1/recovery_plans/shop/failover", nil, struct{}{}, new(any))
			if err == nil || !api.AsError(err).RefusesDataLoss() {
				t.Fatalf("a failback without consent ended with %v", err)
			}
			west.do("failover back shop --yes")
			east.runs("fine", "stuck")
		})
	}
}

func TestAWaitingVMKeepsItsSnapshotsUntilARetryAcceptsTheirLoss(t *testing.T) {
	t.Parallel()
	east, west, _ := shopOnTwoHosts(t)
	east.do("vm snapshot create fine audit")
	east.do("failover execute shop --yes")
	west.syncTo(east)
	east.runs() // the test's clones have ended
	west.do("failover back shop --yes --vms stuck")
	east.lose(east.Node("node2"))
	hasText(t, east.fails("failover retry shop").Stderr, "fine.audit", "--yes")
	east.do("failover retry shop --yes")
	east.runs("fine", "stuck")
}

func TestTheSnapshotsThatAVMLeftAtHomeOutlastItsPlan(t *testing.T) {
	t.Parallel()
	east, west, _ := shopOnTwoHosts(t)
	east.do("vm snapshot create fine audit")
	east.do("failover execute shop --yes")
	west.syncTo(east)
	hasText(t, east.fails("replication delete shop").Stderr, "audit", "--yes")
	west.apply("recovery_plan \"shop\" {\n vms = [\"stuck\"]\n to = [\"east\"]\n}")
	west.do("replication sync shop")
	harness.Until(t, time.Minute, "the former disk is kept", func() (bool, string) {
		listed := east.do("volume list").Stdout
		return strings.Contains(listed, "fine-root-kept"), listed
	})
}

func TestAFailbackKeepsTheDisksThatADeadHostCouldNotSave(t *testing.T) {
	t.Parallel()
	for _, confirmed := range []bool{true, false} {
		t.Run(fmt.Sprint("confirmed off: ", confirmed), func(t *testing.T) {
			t.Parallel()
			east, west, host := shopOnTwoHosts(t)
			east.write("stuck-root", "never sent")
			east.lose(host)
			west.do("failover execute shop --force --yes")
			west.write("stuck-root", "west")
			if confirmed {
				east.do("node confirm-off node1 --yes")
				east.do("failover back shop --yes")
			} else {
				harness.Until(t, time.Minute, "the former owner's plan names the node", func() (bool, string) {
					plan := east.Run("failover", "back", "shop", "--plan")
					return strings.Contains(plan.Stderr, "confirm-off node1"), plan.Stdout + plan.Stderr
				})
				hasText(t, west.fails("failover back shop --yes").Stderr, "confirm-off node1", "--vms fine")
				west.do("failover back shop --yes --vms fine")
				hasText(t, east.fails("failover retry shop").Stderr, "confirm-off node1")
				east.do("node confirm-off node1 --yes")
				east.do("failover retry shop")
			}
			host.Start()
			host.Ready(time.Minute)
			east.runs("fine", "stuck")
			east.do("replication sync shop")
			east.holds("stuck-root", "west")
			east.holds("stuck-root-kept", "never sent")
		})
	}
}

func TestAFailbackLeavesAVMThatNeverLeftItsDeadHost(t *testing.T) {
	t.Parallel()
	for _, returnsFirst := range []bool{true, false} {
		t.Run(fmt.Sprint("host returns first: ", returnsFirst), func(t *testing.T) {
			t.Parallel()
			east, west, host := shopOnTwoHosts(t)
			east.write("stuck-root", "never sent")
			east.lose(host)
			west.do("failover execute shop --force --yes --vms fine")
			if returnsFirst {
				west.do("vm create twin --memory 128MiB")
				east.do("vm create twin --memory 64MiB --node node2")
				west.apply("recovery_plan \"shop\" {\n vms = [\"fine\", \"stuck\", \"twin\"]\n to = [\"east\"]\n}")
				east.fails("failover back shop --yes") // on the name
				west.do("vm delete twin --yes")
				east.do("vm delete twin --yes")
				hasText(t, east.do("replication status").Stdout, "vm stuck")
				host.Start()
				east.awaitRetired("shop")
			}
			west.do("failover back shop --yes")
			if !returnsFirst {
				host.Start()
				host.Ready(time.Minute)
				east.runs("fine")
				east.do("vm start stuck")
			}
			east.runs("fine", "stuck")
			east.holds("stuck-root", "never sent")
		})
	}
}

func TestTheStandbysOfSeparatePlansSpread(t *testing.T) {
	t.Parallel()
	east := startDC(t, "east", 1)
	west := startDC(t, "west", 3)
	pairDCs(t, east.Cluster, west.Cluster)
	order := map[string]string{}
	for _, name := range []string{"a", "b", "c"} {
		east.createVM(name)
		east.do("vm replicate " + name + " --to west")
		east.do("replication sync " + name)
		west.do("failover test " + name + " --yes")
		order[west.nodeOf(west.disk(name+"-root")).Name] += name
	}
	store, _, err := client.Resource[api.BackupStoreState](west.conn, api.KindBackupStoreState).Get(t.Context(), "", "from-east",
		client.ReadOptions{})
	west.check(err)
	if len(order) != 3 || order[store.Node] != "c" {
		t.Errorf("with the store on %s, the standbys are %v", store.Node, order)
	}
}

func TestASourceCanBeRenamedWhileItsCloneHasFailedOver(t *testing.T) {
	t.Parallel()
	east := startDC(t, "east", 1)
	west := startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	east.createVM("golden")
	east.do("vm stop golden")
	east.do("vm clone golden web")
	east.do("vm start web")
	east.do("replication setup shop --to west --rpo 1h --vms web")
	east.do("failover execute shop --yes")
	west.write("web-root", "west")
	west.syncTo(east)
	east.do("vm rename golden base")
	west.do("failover back shop --yes")
	east.runs("web")
	east.holds("web-root", "west")
}
