//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestADeadHostOfTheOwnerStopsThePointsOfItsVMsOnly(t *testing.T) {
	t.Parallel()
	east := startDC(t, "east", 3)
	west := startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	leader := east.Leader()
	dead := east.Others(leader)[0]
	east.do("vm create fine --memory 64MiB --disk 8MiB --node " + leader.Name)
	east.do("vm create stuck --memory 64MiB --disk 8MiB --firmware uefi --node " + dead.Name)
	east.write("stuck-root", "last sent")
	east.do("replication setup shop --to west --rpo 1h --keep 1 --vms fine,stuck")
	east.syncTo(west)
	complete := west.replication("shop").Point(0).Time
	dead.Kill()
	for _, text := range []string{"one", "two"} {
		east.write("fine-root", text)
		hasText(t, east.fails("replication sync shop").Stderr, "vm stuck")
		west.do("failover test shop --yes")
		west.holds("fine-root", text)
	}
	for _, r := range []*dcRegion{east, west} {
		hasText(t, r.do("replication status").Stdout, "error", "vm stuck")
		if lag, _ := r.replication("shop").Lag(complete.Add(time.Hour)); lag != time.Hour {
			t.Errorf("an hour after the last complete point, the lag of the %s is %s", r.name, lag)
		}
		hasText(t, r.fails("failover execute shop --yes --vms fine").Stderr, "vm stuck", "--force")
	}

	east.Shutdown()
	age := time.Since(complete)
	var all, chosen api.FailoverPreview
	decode(t, west.do("failover execute shop --force --plan -o json --vms fine"), &chosen)
	decode(t, west.do("failover execute shop --force --plan -o json"), &all)
	west.do("failover execute shop --force --yes")
	west.runs("fine", "stuck")
	west.holds("fine-root", "two")
	west.holds("stuck-root", "last sent")
	if lost := west.run("shop").Lost; lost < age || all.AtStake < age.Round(time.Second) || chosen.AtStake >= all.AtStake {
		t.Errorf("with data of %s ago, the RPO is %s and the previews are %+v and %+v", age, lost, all, chosen)
	}
}

func TestAVMWhoseVolumeReturnsIsSentAgain(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "fine", "stuck")
	standby := west.disk("stuck-root")
	file := east.disk("stuck-root")
	east.write("stuck-root", "newer")
	east.write("fine-root", "newer")
	east.check(os.Rename(file, east.Dir+"/away"))
	hasText(t, east.fails("replication sync shop").Stderr, "vm stuck")
	west.do("failover test shop --yes")
	west.holds("fine-root", "newer")
	west.holds("stuck-root", "stuck")
	hasText(t, east.fails("failover execute shop --yes").Stderr, "vm stuck", "--force")
	if run := east.run("shop"); run.Phase != api.PhaseSync {
		t.Errorf("the failover has stopped guests: %+v", run)
	}

	east.check(os.Rename(east.Dir+"/away", file))
	harness.Until(t, time.Minute, "the plan is in sync", func() (bool, string) {
		result := east.Run("replication", "sync", "shop")
		return result.Status == 0, result.Stderr
	})
	east.do("failover execute shop --yes")
	west.holds("stuck-root", "newer")
	if west.disk("stuck-root") != standby {
		t.Error("the standby was written again")
	}
}

func TestAForcedFailoverAvoidsAHostThatHasJustDied(t *testing.T) {
	t.Parallel()
	names := []string{"a", "b", "c"}
	east, west := replicatedVMs(t, 3, names...)
	store, _, err := client.Resource[api.BackupStoreState](west.conn, api.KindBackupStoreState).Get(t.Context(), "", "from-east",
		client.ReadOptions{})
	west.check(err)
	leader := west.Leader()
	moved := names[slices.IndexFunc(names, func(name string) bool {
		node := west.nodeOf(west.disk(name + "-root"))
		return node != leader && node.Name != store.Node
	})]
	west.runs()
	east.Shutdown()
	west.nodeOf(west.disk(moved + "-root")).Kill()
	west.do("failover execute shop --force --yes")
	west.runs(names...)
	west.holds(moved+"-root", moved)
}

func TestAVMWithoutRoomOrQuotaIsRetriedFromAnyPoint(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, lift, data string
		namesPoint        bool
	}{
		"room":         {"vm create filler --memory 40GiB", "vm delete filler --yes", "newer", false},
		"memory quota": {"tenant set default --quota-memory 1GiB", "tenant set default --quota-memory 100GiB", "newer", true},
		"VM quota":     {"tenant set default --quota-vms 1", "tenant set default --quota-vms 2", "older", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			east, west := replicatedVMs(t, 1, "db")
			without := west.replication("shop").Point(0).Number
			east.do("vm create big --memory 40GiB --disk 8MiB --firmware uefi")
			east.write("big-root", "older")
			east.apply(databaseFirst)
			east.syncTo(west)
			older := west.replication("shop").Point(0)
			east.write("big-root", "newer")
			east.write("db-root", "newer")
			east.syncTo(west)
			west.runs()
			points := map[string]*api.RecoveryPoint{"older": older, "newer": west.replication("shop").Point(0)}
			west.do(c.limit)
			west.fails("failover execute shop --force --yes")
			west.waits("big")
			east.awaitRetired("shop")
			west.fails("failover retry shop")
			west.fails(fmt.Sprint("failover retry shop --point ", without))
			west.fails(fmt.Sprint("failover retry shop --point ", older.Number))
			west.waits("big")

			west.do(c.lift)
			point := points[c.data]
			if c.namesPoint {
				west.do(fmt.Sprint("failover retry shop --point ", point.Number))
			} else {
				hasText(t, west.do("failover retry shop").String(), fmt.Sprint("point ", point.Number))
			}
			west.holds("big-root", c.data)
			if run := west.run("shop"); run.PointAt.Before(point.Time) || run.Lost <= 0 {
				t.Errorf("the retry from %+v is recorded as %+v", point, run)
			}
			west.runs("big", "db")
			west.holds("db-root", "newer")
			west.write("big-root", "west")
			west.do("failover back shop --yes")
			east.runs("big", "db")
			east.holds("big-root", "west")
		})
	}
}

const databaseFirst = `
recovery_plan "shop" {
  vms = ["big", "db"]
  to  = ["west"]
  rpo = "1h"
  step "data" { vms = ["db"] }
}`

const separateDisk = `
volume "data" {
  pool = "local"
  size = "8MiB"
}
vm "db" {
  cpus   = 1
  memory = "64MiB"
  disk "data" { volume = "data" }
}`

func TestAFileNeverSwapsADiskForTheVolumeThatTookItsName(t *testing.T) {
	t.Parallel()
	for _, taker := range []string{"unrelated", "former copy"} {
		t.Run(taker, func(t *testing.T) {
			t.Parallel()
			east, west := replicatedVMs(t, 1, "web")
			file := t.TempDir() + "/db.hcl"
			east.check(os.WriteFile(file, []byte(separateDisk), 0o600))
			east.do("apply --yes -f " + file)
			east.write("data", "old")
			if taker == "unrelated" {
				west.do("volume create data --size 8MiB")
			}
			east.do("replication setup shop --vms db,web")
			east.do("failover execute shop --yes")
			if taker == "unrelated" {
				hasText(t, west.fails("apply --yes -f "+file).Stderr, "data-next")
				return
			}
			east.awaitRetired("shop")
			west.do("replication sync shop")
			east.do("replication delete shop --yes")
			west.write("data", "new")
			west.do("failover back shop --yes")
			east.do("apply --yes -f " + file)
			east.holds("data", "new")
			east.holds("data-kept", "old")
		})
	}
}

func TestAKeptTestIsShownAndEndsWithItsPlan(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "db")
	east.do("failover test shop --keep --yes")
	hasText(t, east.do("replication status").Stdout, "end-test")
	hasText(t, west.do("failover execute shop --force --plan").String(), west.run("shop").Name)
	east.do("replication delete shop --yes")
	west.runs()
}

func TestBothRegionsLearnOfALostStoreBetweenRounds(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "db")
	east.do("replication setup shop --rpo 6h")
	east.syncTo(west)
	await := func(want string) {
		for _, r := range []*dcRegion{east, west} {
			harness.Until(t, time.Minute, r.name+" shows "+want, func() (bool, string) {
				var row struct{ Status string }
				decode(t, r.do("replication status shop -o json"), &row)
				return row.Status == want, row.Status
			})
		}
	}
	await("ok")
	store := west.files("recovery-points/*")[0]
	west.check(os.Rename(store, west.Dir+"/away"))
	await("error")
	west.check(os.Rename(west.Dir+"/away", store))
	await("ok")
}
