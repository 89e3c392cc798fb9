//go:build e2e

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

// standbyFile has a round only every 30 minutes, so that the tests decide which writes are replicated.
const standbyFile = `
volume "logs" {
  pool = "local"
  size = "8MiB"
}
vm "db" {
  cpus     = 1
  memory   = "64MiB"
  firmware = "uefi"
  disk "root" { size = "8MiB" }
  disk "logs" { volume = "logs" }
  standby {
    rpo  = "1h"
    wait = "0s"
    %s
  }
}
`

// applyStandby creates the VM db with "first" on both disks and on its standby.
func (r *dcRegion) applyStandby(settings string) (file string, status api.StandbyStatus) {
	file = r.inputFile(fmt.Sprintf(standbyFile, settings))
	r.do("apply --yes -f " + file)
	r.runsOn("db", api.HypervisorKVM)
	r.writeBoth("first")
	r.do("standby sync db")
	return file, r.standbyIs("db", api.StandbyReady)
}

func (r *dcRegion) writeBoth(text string) {
	r.write("db-root", text)
	r.write("logs", text)
}

func (r *dcRegion) bothHold(text string) {
	r.t.Helper()
	r.holds("db-root", text)
	r.holds("logs", text)
}

func (r *dcRegion) standbyIs(vm, state string) api.StandbyStatus {
	r.t.Helper()
	var all []api.StandbyStatus
	harness.Until(r.t, time.Minute, "the standby is "+state, func() (bool, string) {
		shown := r.do("standby list " + vm + " -o json")
		all = nil
		decode(r.t, shown, &all)
		return len(all) == 1 && all[0].State == state, shown.Stdout
	})
	return all[0]
}

func (r *dcRegion) plansNothing(file string) {
	r.t.Helper()
	var plan api.Plan
	shown := r.Run("plan", "-f", file, "-o", "json")
	decode(r.t, shown, &plan)
	if shown.Status != 0 || len(plan.Changes) > 0 {
		r.t.Fatalf("the unchanged file plans changes: %v", shown)
	}
}

func (r *dcRegion) switchOff(node string) {
	r.lose(r.Node(node))
	r.do("node confirm-off " + node + " --yes")
}

func (r *dcRegion) switchOn(node string) {
	r.Node(node).Start()
	r.Node(node).Ready(time.Minute)
}

func TestAStandbyTakesOverAndTheUnsentWritesReturnAsABackup(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	file, first := r.applyStandby("")
	r.do("vm snapshot create db monday")
	r.writeBoth("never sent")
	r.switchOff(first.From)
	if node := r.runsOn("db", api.HypervisorKVM); node != first.Node {
		t.Fatalf("the VM runs on %s", node)
	}
	r.bothHold("first")
	r.plansNothing(file)
	r.writeBoth("second")
	r.switchOn(first.From)
	reversed := r.standbyIs("db", api.StandbyReady)
	if reversed.Node != first.From || len(reversed.Diverged) != 1 {
		t.Fatalf("replication has not reversed: %+v", reversed)
	}
	r.do("backup-store gc standby-" + first.From)
	r.do("backup restore " + reversed.Diverged[0] + " --name lost")
	r.holds("lost-root", "never sent")
	r.holds("lost-logs", "never sent")
	r.writeBoth("third")
	r.do("standby promote db --yes")
	r.bothHold("third")
	r.plansNothing(file)
	r.do("vm snapshot revert db monday --yes")
	r.do("standby promote db --yes")
	r.bothHold("first")
}

func TestAStandbyBeyondMaxLossWaitsForAnOperator(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	_, first := r.applyStandby(`max_loss = "1s"`)
	r.switchOff(first.From)
	r.standbyIs("db", api.StandbyBlocked)
	hasText(t, r.do("why vm/db").Stdout, "--accept-loss")
	r.fails("standby promote db --yes")
	r.do("standby promote db --yes --accept-loss")
	r.bothHold("first")
	r.do("standby sync db") // to the third node
	r.switchOn(first.From)
	harness.Until(t, time.Minute, "the old disks are saved", func() (bool, string) {
		status := r.standbyIs("db", api.StandbyReady)
		return len(status.Diverged) == 1 && status.Node != first.From, fmt.Sprint(status)
	})
}

func TestAStandbyReplacesAFailedDisk(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 2)
	r.applyStandby("")
	r.writeBoth("never sent")
	r.check(os.Remove(r.disk("db-root")))
	r.fails("standby sync db")
	r.do("standby promote db --yes --accept-loss")
	r.bothHold("first")
	r.do("standby sync db")
	harness.Until(t, 2*time.Minute, "the intact disk is kept", func() (bool, string) {
		volumes := r.do("volume list").Stdout
		return strings.Contains(volumes, "logs-standby-kept"), volumes
	})
	r.holds("logs-standby-kept", "never sent")
}

func TestAStandbyFollowsItsVM(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 2)
	r.do("pool create other")
	file, first := r.applyStandby(`pool = "other"`)
	r.createVault()
	r.do("backup create db --store vault --name monday")
	for _, event := range [][]string{
		{"vm migrate db --copy-storage --to " + first.Node},
		{"vm rename db shop", "standby sync shop", "vm rename shop db"},
		{"vm delete db --yes", "trash restore db", "vm start db"},
		{"vm stop db", "backup restore monday --replace --start --yes"},
		{"vm disk resize db root --size 16MiB"},
		{"vm disk attach db extra --size 4MiB"},
	} {
		for _, command := range event {
			r.do(command)
		}
		r.runsOn("db", api.HypervisorKVM)
		r.writeBoth(event[0])
		r.do("standby promote db --yes")
		r.bothHold(event[0])
		r.standbyIs("db", api.StandbyReady)
		if !strings.HasPrefix(event[0], "vm disk") {
			r.plansNothing(file)
		}
	}
	r.do("vm set db --no-standby")
	if volumes := r.do("volume list").Stdout; strings.Contains(volumes, "standby") {
		t.Errorf("volumes are left over:\n%s", volumes)
	}
}

func TestAStandbyMovesWithItsVMToAnotherRegionAndBack(t *testing.T) {
	t.Parallel()
	east := startDC(t, "east", 2)
	west := startDC(t, "west", 2)
	pairDCs(t, east.Cluster, west.Cluster)
	file, _ := east.applyStandby("")
	east.do("replication setup shop --to west --rpo 1h --vms db")
	east.syncTo(west)
	east.do("standby promote db --yes")
	east.writeBoth("east")
	east.do("failover execute shop --yes")
	east.awaitRetired("shop")
	west.bothHold("east")
	west.do("standby promote db --yes")
	west.bothHold("east")
	west.writeBoth("west")
	west.do("failover back shop --yes")
	east.bothHold("west")
	east.do("standby promote db --yes")
	east.bothHold("west")
	east.plansNothing(file)
	west.awaitRetired("shop")
	if volumes := west.do("volume list").Stdout; strings.Contains(volumes, "-standby") {
		t.Errorf("volumes are left over:\n%s", volumes)
	}
}

func TestAPromotionContinuesUnderAnotherLeader(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	_, first := r.applyStandby("")
	r.writeBoth("last")
	r.do("standby promote db --yes --wait=false")
	leader := r.Leader()
	leader.Kill()
	r.switchOn(leader.Name)
	harness.Until(t, time.Minute, "the VM has moved", func() (bool, string) {
		return r.instanceOf("db").Owner == first.Node, r.do("task list").Stdout
	})
	r.runsOn("db", api.HypervisorKVM)
	r.bothHold("last")
}

func TestAPromotionRepairsTheStandbyAndKeepsAMovedDiskInItsPool(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 2)
	r.applyStandby("")
	r.write("db-root-standby", "rotten")
	r.do("standby promote db --yes")
	r.bothHold("first")
	r.do("pool create fast")
	r.standbyIs("db", api.StandbyReady)
	r.do("volume move logs --pool fast")
	r.do("standby promote db --yes")
	var logs api.Volume
	decode(t, r.do("volume show logs -o json"), &logs)
	if logs.Pool != "fast" {
		t.Errorf("the disk is in pool %s", logs.Pool)
	}
	r.bothHold("first")
}

func TestAVMWithAStandbyDoesNotStartWithoutALeader(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	_, first := r.applyStandby("")
	r.do("vm stop db")
	host := r.Node(first.From)
	for _, other := range r.Others(host) {
		other.Kill()
	}
	harness.Until(t, time.Minute, "the start is refused because of the standby", func() (bool, string) {
		start := harness.Run(t, nil, "local", "vm", "start", "db", "--config", host.ConfigFile())
		if start.Status == 0 {
			t.Fatal(start)
		}
		return strings.Contains(start.Stderr, "standby"), start.String()
	})
}

func TestAPromotionBringsTheUEFIVariables(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	_, first := r.applyStandby("")
	id := r.instanceOf("db").Name
	status, err := r.Leader().Status(time.Minute)
	r.check(err)
	takeOver := func(node string) *sim.Hypervisor {
		r.Node(node).Kill()
		h, err := sim.OpenHypervisor(sim.Config{Dir: filepath.Join(r.Node(node).DataDir(), "sim"), ClusterID: status.ClusterID})
		r.check(err)
		return h
	}
	source := takeOver(first.From)
	r.check(source.SetFirmware(id, api.FirmwareVariables, []byte("boot entry")))
	r.check(source.Close())
	r.switchOn(first.From)
	r.do("standby promote db --yes")
	target := takeOver(first.Node)
	state, err := target.ReadFirmware(t.Context(), id, "")
	r.check(errors.Join(err, target.Close()))
	if got := string(state[api.FirmwareVariables].Content); got != "boot entry" {
		t.Errorf("the variables are %q", got)
	}
}
