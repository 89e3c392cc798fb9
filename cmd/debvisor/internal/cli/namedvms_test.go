//go:build linux

package cli

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const namedVMsFile = `
backup_policy "picked" {
  store    = "vault"
  vm_names = ["web"]
  cron     = "0 0 29 2 *"
}
job "picked" {
  action {
    verb     = "snapshot"
    vm_names = ["web"]
  }
}
job "inside" {
  guest {
    command  = ["true"]
    vm_names = ["web"]
  }
}`

// picks checks the VMs that the policy covers, and that the jobs name.
func (u backupUser) picks(want ...string) {
	u.t.Helper()
	var covered []string
	for _, vm := range u.backupStatus().VMs {
		if slices.Contains(vm.Policies, "picked") {
			covered = append(covered, vm.VM)
		}
	}
	if !slices.Equal(covered, want) {
		u.t.Fatalf("the policy covers %v, want %v", covered, want)
	}
	var jobs []api.Job
	decodeJSON(u.t, u.must("job list -o json"), &jobs)
	if len(jobs) != 2 {
		u.t.Fatalf("got %d jobs, want 2", len(jobs))
	}
	for _, job := range jobs {
		if names, _ := job.Work().NamedVMs(); !slices.Equal(names, want) {
			u.t.Fatalf("job %s names %v, want %v", job.Name, names, want)
		}
	}
}

// retries repeats a command that is refused until background work has ended.
func (u backupUser) retries(args ...string) {
	u.t.Helper()
	u.eventually(fmt.Sprint(args), func() bool { return u.run(u.t, args...).status == 0 })
}

func TestVMsThatAreSelectedByNameAreFollowedByID(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	file := writeIn(t, u.dir, "picked.hcl", namedVMsFile)
	u.must("apply -f " + file)
	u.says("plan -f "+file, "0 to create, 0 to update")
	saved := u.lastChange("job/picked")
	u.fails("backup-policy set picked --vm-names nobody", "nobody")
	u.fails("backup-policy set picked --vm-names web --all-vms", "cannot be combined")
	u.fails("job set picked --vm-names web,web", "twice")
	u.fails("job set picked --vm-names web --vms a=b", "cannot be combined")

	u.must("compliance rule create kept --all-vms --require backup_policy --enforce refuse")
	u.retries("vm", "rename", "web", "shop")
	u.must("compliance rule delete kept --yes")
	u.must("vm create web --memory 64MiB --image disk")
	u.picks("shop")
	u.must("job set picked --vm-names web")
	u.must("backup-policy set picked --vm-names web")
	u.must(fmt.Sprintf("revert job/picked --to %d --yes", saved))
	u.must(fmt.Sprintf("revert backup_policy/picked --to %d --yes", saved))
	u.picks("shop")

	u.retries("job", "execute", "picked", "--wait")
	for vm, want := range map[string]int{"shop": 1, "web": 0} {
		var snapshots []api.Snapshot
		decodeJSON(t, u.must("vm snapshot list "+vm+" -o json"), &snapshots)
		if len(snapshots) != want {
			t.Errorf("%s has %d snapshots, want %d", vm, len(snapshots), want)
		}
	}

	u.retries("vm", "delete", "shop", "--yes")
	u.must("vm create shop --memory 64MiB --image disk")
	u.must("backup-policy set picked --keep-last 9")
	u.must("job set picked --parallel 2")
	u.picks()
	u.retries("trash", "restore", "shop", "--as", "old")
	u.picks("old")

	u.retries("vm", "delete", "old", "--yes")
	u.must("backup restore first --name copy")
	u.picks()
	u.must("backup restore first --name old") // it gets a new ID, because the trash has the former one
	u.picks("old")
}

func TestNamingAVMNeedsThePermissionForIt(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("vm create open --memory 64MiB")
	u.must("apply --yes -f " + writeIn(t, u.dir, "role.hcl", `
role "limited" {
  inherits = ["admin"]
  rule {
    effect = "deny"
    verbs  = ["backup", "restart"]
    kinds  = ["vm"]
    names  = ["web"]
  }
}`))
	var key api.ShownSecret
	decodeJSON(t, u.must("key create eve --role limited -o json"), &key)
	limited := backupUser{user: &user{t: t, env: maps.Clone(u.env)}}
	limited.env["DEBVISOR_KEY"] = key.Key
	for _, create := range []string{"backup-policy create p --store vault --every 24h", "job schedule j --manual --action restart"} {
		limited.fails(create+" --vm-names open,web", "limited")
		limited.must(create + " --vm-names open")
	}
}

func TestTheCopyOfAPolicyCoversItsVMsAfterAFailover(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	for _, u := range []*user{east, west} {
		dir := t.TempDir()
		u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
		u.must("vm create db --memory 64MiB")
	}
	east.must("vm create web --memory 64MiB --disk 16MiB")
	east.must("backup-policy create picked --store vault --vm-names web,db --cron @yearly")
	west.must("region update east --sync backup_policy")
	backupUser{user: west}.retries("backup-policy", "show", "picked")
	east.must("vm replicate web --to west")
	east.must("replication sync web")
	east.must("failover execute web --to west --yes")
	var policies []api.BackupPolicy
	decodeJSON(t, west.must("backup-policy list -o json"), &policies)
	if len(policies) != 1 || !slices.Equal(policies[0].VMNames, []string{"web"}) {
		t.Errorf("got %+v, want one policy that names only web", policies)
	}
}
