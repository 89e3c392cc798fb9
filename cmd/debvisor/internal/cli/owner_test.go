//go:build linux

package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// deniedProd returns a user with the key "ada", who may do everything except these verbs on objects with the label env=prod.
func (u *user) deniedProd(verbs, kinds string) *user {
	u.must("apply -f " + writeIn(u.t, u.t.TempDir(), "role.hcl", fmt.Sprintf(`role "no-prod" {
		inherits = ["admin"]
		rule {
			effect = "deny"
			verbs  = [%s]
			kinds  = [%s]
			labels = { env = "prod" }
		}
	}`, verbs, kinds)))
	return u.withNewKey("ada --role no-prod")
}

func (u *user) goodBackups(vm string) (n int) {
	var all []api.Backup
	decodeJSON(u.t, u.must("backup list -o json"), &all)
	for _, b := range all {
		if b.VM == vm && b.Good() {
			n++
		}
	}
	return n
}

func TestBackupsOutliveTheirOwnerButNotItsDenyRules(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	ada := u.deniedProd(`"*"`, `"vm"`)
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	ada.must("backup-policy create nightly --all-vms --store vault --every 8760h --keep-last 1")
	ada.must("apply -f " + writeIn(t, dir, "job.hcl", `job "save" {
		action {
			verb = "backup"
			vms  = { app = "shop" }
			args = { store = "vault" }
		}
	}`))
	u.says("key delete ada --plan", "backup_policy default/nightly", "job default/save")
	u.must("key delete ada --yes")
	u.must("key create ada --role admin") // a new key with the old name inherits nothing
	u.must("vm create ledger --memory 64MiB --disk 2MiB -l env=prod -l app=shop")
	u.must("vm create web --memory 64MiB --disk 2MiB -l app=shop")
	u.eventually("the policy backs up web", func() bool { return u.goodBackups("web") == 1 })
	u.must("job execute save --wait")
	var status api.BackupStatus
	decodeJSON(t, u.must("backup status -o json"), &status)
	if u.goodBackups("web") != 2 || u.goodBackups("ledger") != 0 || len(status.Warnings) != 1 || len(status.VMs[0].Policies) != 0 {
		t.Fatalf("got %+v\n%s", status, u.must("backup list").out)
	}
	u.says("backup status", "retention is suspended")
	u.says("role delete no-prod --plan", "backup_policy default/nightly")
	u.says("owner list", "backup_policy/nightly", "key:ada", "ledger")
	u.must("owner take backup_policy/nightly")
	u.eventually("the policy backs up ledger", func() bool { return u.goodBackups("ledger") == 1 })
}

func TestJobsAndHooksReachNoDeniedVM(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	ada := u.deniedProd(`"*"`, `"vm"`)
	u.must("secret put seed --file " + writeIn(t, dir, "seed", "one"))
	ada.must("apply -f " + writeIn(t, dir, "hook.hcl", `secret_hook "restart" {
		secrets     = ["seed"]
		restart_vms = true
	}`))
	u.must("apply -f " + writeIn(t, dir, "vm.hcl", `vm "ledger" {
		cpus   = 1
		memory = "64MiB"
		labels = { env = "prod" }
		cloud_init {
			file "/etc/seed" { content = secret("seed") }
		}
	}`))
	u.must("secret put seed --file " + writeIn(t, dir, "seed", "two"))
	u.eventually("the restart is refused", func() bool {
		var tasks []api.Task
		decodeJSON(t, u.must("task list -o json"), &tasks)
		return slices.ContainsFunc(tasks, func(task api.Task) bool {
			return task.Verb == api.TaskRestart && task.State == api.TaskFailed && task.Error.Code == api.CodeForbidden
		})
	})

	u.must("job schedule dump --vms env=prod -- true")
	u.run(t, "job", "execute", "dump", "--wait") // any result has a log
	for _, event := range []string{"vm stop ledger", "vm rename ledger books", "vm delete books --yes", "trash purge books --yes"} {
		u.must(event)
		u.must("job logs dump --target ledger")
		if got := ada.run(t, "job", "logs", "dump", "--target", "ledger"); got.status == 0 {
			t.Errorf("after %s, the log of a hidden VM is served: %+v", event, got)
		}
	}
}

func TestReplicationOutlivesItsOwnerButNotItsDenyRules(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	ada := east.deniedProd(`"backup", "delete"`, `"vm", "backup"`)
	east.must("vm create web --memory 64MiB --disk 2MiB -l app=shop")
	ada.must("replication setup shop --selector app=shop --to west")
	east.must("vm create ledger --memory 64MiB --disk 2MiB -l app=shop -l env=prod")
	east.must("vm label web env=prod") // it is protected already, and stays so
	east.must("key delete ada --yes")
	east.must("replication sync shop")
	var row replicationRow
	decodeJSON(t, east.must("replication status shop -o json"), &row)
	if west.goodBackups("web") == 0 || west.goodBackups("ledger") != 0 || row.Status == "ok" || len(row.Warnings) != 1 {
		t.Fatalf("got %+v\n%s", row, west.must("backup list").out)
	}
	east.says("failover execute shop --to west --plan", "stay in this region")
	east.must("failover execute shop --to west --yes")
	west.must("replication sync shop")
	east.says("vm show ledger", "running")
	east.must("failover back shop --yes")
	east.must("owner take recovery_plan/shop")
	east.must("replication sync shop")
	if west.goodBackups("ledger") == 0 {
		t.Error("the new owner's plan still omits the VM")
	}
}

func TestHostsAndAlertsObeyTheDenyRulesOfAnOwner(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--host-commands")
	ada := u.deniedProd(`"*"`, `"node"`)
	ada.must("apply -f " + writeIn(t, t.TempDir(), "site.hcl", `
		host_config "site" {
			nodes = { rack = "a" }
			file "/etc/site.conf" { content = "a" }
		}
		alert_rule "adas" {
			metric = "node_memory_bytes"
			above  = 0
			nodes  = { rack = "a" }
		}`))
	ada.must("alert silence rule=roots --for 1h")
	u.must("system config --evaluate-every 1s")
	u.must("node label node1 rack=a env=prod")
	u.must("alert rule create roots --metric node_memory_bytes --above 0")
	var firing []api.AlertStatus
	u.eventually("the admin's rule fires", func() bool {
		decodeJSON(t, u.must("alert list -l rule=roots -o json"), &firing)
		return len(firing) > 0
	})
	if all := u.must("alert list").out; firing[0].MutedBy != "" || strings.Contains(all, "adas") {
		t.Errorf("a rule or a silence reaches a denied node:\n%s", all)
	}
	u.eventually("the node is skipped", func() bool {
		return strings.Contains(u.run(t, "host-config", "status", "site", "-o", "json").out, `"`+api.HostSkipped+`"`)
	})
}

func TestRetentionDeletesOnlyWhatItsOwnerMay(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	c, err := client.New(client.Config{Addresses: []string{u.env["DEBVISOR_ADDR"]}, CAFile: u.env["DEBVISOR_CACERT"],
		Key: u.env["DEBVISOR_KEY"], Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	// A new VM's first backup shows that the policy has run since everything before.
	create := func(vm, env string) {
		u.must("vm create " + vm + " --memory 64MiB --disk 2MiB -l env=" + env)
		u.eventually("the policy backs up "+vm, func() bool { return u.goodBackups(vm) == 1 })
	}
	backUpAgain := func(vm string) {
		if _, err := c.BackUpVM(t.Context(), "default", vm, api.BackupArgs{Store: "vault", Policy: "nightly"}); err != nil {
			t.Fatal(err)
		}
		u.eventually(vm+" has two backups", func() bool { return u.goodBackups(vm) == 2 })
	}
	ada := u.deniedProd(`"delete"`, `"backup"`)
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	ada.must("backup-policy create nightly --all-vms --store vault --every 8760h --keep-last 1")
	create("ledger", "prod")
	backUpAgain("ledger")
	create("web", "dev")
	u.must("vm label ledger env=dev") // its backups keep their labels
	ada.refuses(map[string]string{"owner take backup_policy/nightly": "no-prod"})
	u.must("key delete ada --yes")
	backUpAgain("web")
	create("last", "dev")
	if u.goodBackups("ledger") != 2 || u.goodBackups("web") != 2 {
		t.Fatalf("retention has deleted a backup:\n%s", u.must("backup list").out)
	}
	u.says("owner take backup_policy/nightly --plan", "permanently deletes", "key:ada")
	u.refuses(map[string]string{"owner take backup_policy/nightly": "--yes"})
	u.must("owner take backup_policy/nightly --yes")
	u.eventually("retention resumes", func() bool { return u.goodBackups("ledger") == 1 && u.goodBackups("web") == 1 })
}
