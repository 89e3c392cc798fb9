//go:build linux

package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAPlanFailsOverAndBack(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("vm create web --memory 128MiB --disk 16MiB --user-data " + writeIn(t, t.TempDir(), "user-data", "#!/bin/sh\nmkfs /dev/vdb\n"))
	east.must("vm replicate web --to west")
	east.must("replication sync web") // the target learns of the plan with its first point
	west.must("replication sync web")
	east.says("failover execute web --to west --plan", "graceful failover", "node1", "no writes are lost")
	east.says("failover execute web --force --plan", "two regions", "recovery point")
	east.refuses(map[string]string{"failover execute web": "--yes", "failover execute web --force": "--yes", "failover keep web": "--yes",
		"failover execute web --point 1 --yes": "only for forced", "failover history none": "does not exist"})
	east.refuses(map[string]string{"failover execute web --vms none --yes": "no vm none", "failover execute web --vms= --yes": "vms",
		"failover retry web": "no VMs that wait", "failover retry web --vms=": "vms", "failover end-test web --yes": "no running test"})
	east.says("failover test web --keep --yes", "step 1", "end-test web")
	west.saysWithout("vm list -o json", api.LabelFailoverTest, "mkfs")
	east.says("failover end-test web --yes", "is done: RPO")

	devices, generation := east.guestHardware("web")
	var run api.Failover
	if decodeJSON(t, east.must("failover execute web --to west --yes -o json"), &run); run.State != api.TaskDone || run.Lost != 0 {
		t.Errorf("the failover ended as %+v", run)
	}
	west.says("vm show web", "running")
	if got, id := west.guestHardware("web"); got != devices || id != generation {
		t.Errorf("a graceful failover changed %s and %s to %s and %s", devices, generation, got, id)
	}
	west.must("replication sync web")
	east.says("failover back web --yes", "from region west to east is done")
	east.says("failover show web", "send the last changes")
	east.must("replication sync web")
	west.says("failover execute web --force --yes", "two regions", "forced failover")
	if got, id := west.guestHardware("web"); got != devices || id == generation {
		t.Errorf("after a forced failover, %s and %s are %s and %s", devices, generation, got, id)
	}
	east.eventually("the former owner keeps its disks", func() bool { return strings.Contains(east.must("backup list").out, "diverged") })
	east.eventually("it reports them", func() bool { return east.failing(api.EventWritesLeftBehind).Kind == api.KindBackup })
	west.says("failover history web", "test", "graceful", "forced")
}

func TestAVMWhoseNameIsTakenAtTheTargetWaitsAlone(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("vm create db --memory 128MiB --disk 16MiB")
	east.must("vm create web --memory 128MiB --disk 16MiB")
	own := writeIn(t, t.TempDir(), "own.hcl", "vm \"web\" {\n cpus = 1\n memory = \"128MiB\"\n}")
	west.must("apply --yes -f " + own)
	shop := writeIn(t, t.TempDir(), "shop.hcl", "recovery_plan \"shop\" {\n vms = [\"db\", \"web\"]\n to = [\"west\"]\n}")
	east.must("apply --yes -f " + shop)
	east.refuses(map[string]string{"replication sync shop": "has the recovery point", "failover execute shop --yes": "--vms db"})
	east.says("replication status", "vm web")
	west.eventually("the target names the VM", func() bool { return strings.Contains(west.must("replication status").out, "vm web") })
	west.says("plan -f "+own, "1 unchanged")

	east.must("failover execute shop --yes --vms db")
	west.must("replication sync shop")
	west.must("vm rename web other") // a VM that had joined the plan could not be renamed
	if plan := west.must("failover retry shop --plan").out; !strings.Contains(plan, "vm web starts") || strings.Contains(plan, "from_id") {
		t.Errorf("the plan of the retry is:\n%s", plan)
	}
	west.must("failover retry shop")
	west.says("vm show web", "running")
	west.says("failover history", "retry")
}

func TestTheFilesOfAPlanLeaveAnUnrelatedVMAlone(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	vm := func(name, disk string) string {
		return "vm \"" + name + "\" {\n cpus = 1\n memory = \"128MiB\"\n disk \"" + disk + "\" { size = \"4MiB\" }\n}\n"
	}
	vms := vm("mail", "root") + vm("aux", "root")
	whole := writeIn(t, t.TempDir(), "m.hcl", vms+"recovery_plan \"m\" {\n vms = [\"mail\", \"aux\"]\n to = [\"west\"]\n}")
	withoutPlan := writeIn(t, t.TempDir(), "m.hcl", vms)
	alone := writeIn(t, t.TempDir(), "m.hcl", vm("mail", "root"))
	own := writeIn(t, t.TempDir(), "own.hcl", vm("mail", "spool"))
	west.must("apply --yes -f " + own)
	east.must("apply --yes -f " + whole)
	east.refuses(map[string]string{"replication sync m": "would not start"})
	check := func() {
		t.Helper()
		for _, set := range []string{"m", "own"} {
			west.must("vm label mail managed-by=" + set)
			west.says("plan --set "+set+" -f "+own, "1 unchanged")
			west.says("apply --yes --prune --set m -f "+whole, "mail is skipped", "nothing to do")
			west.says("apply --yes -f "+withoutPlan, "mail is skipped", "nothing to do")
		}
	}
	check()
	west.says("plan --set renamed -f "+whole, "mail is skipped")
	east.must("failover execute m --yes --vms aux")
	west.says("apply --yes -f "+whole, "mail is skipped", "1 changed") // aux joins the set
	check()
	west.says("destroy --yes -f "+alone, "mail is skipped", "nothing to do")
	west.says("plan -f "+own, "1 unchanged")
}

func TestAFormerOwnerWithoutItsStoreNamesTheWayOut(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("vm create web --memory 128MiB --disk 16MiB")
	east.must("vm replicate web --to west")
	east.must("failover execute web --yes")
	var store api.BackupStore
	decodeJSON(t, west.must("backup-store show from-east -o json"), &store)
	if err := os.Rename(store.URL, store.URL+".lost"); err != nil {
		t.Fatal(err)
	}
	west.must("failover back web --yes")
	east.refuses(map[string]string{"replication sync web": "region update east --store"})
	west.says("failover execute web --plan", "node1") // the owner lists the VMs, because no point has arrived
	west.refuses(map[string]string{"failover execute web --plan --vms none": "no vm none"})
	west.must("backup-store create spare --url " + t.TempDir() + " --recovery-key-out " + t.TempDir() + "/key")
	west.must("region update east --store spare")
	east.must("replication sync web")
}

func TestPointsDoNotAccumulateOverFailovers(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("vm create web --memory 128MiB --disk 16MiB")
	east.must("vm replicate web --to west --keep 1")
	for range 2 {
		east.must("failover execute web --yes")
		west.must("failover back web --yes")
	}
	var backups []api.Backup
	decodeJSON(t, east.must("backup list -o json"), &backups)
	backups = slices.DeleteFunc(backups, func(b api.Backup) bool { return !b.Good() })
	if len(backups) > 2 { // the last point, and the one that the standby held when it came
		t.Errorf("the owner keeps %+v", backups)
	}
}
