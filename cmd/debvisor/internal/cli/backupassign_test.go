//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func (u backupUser) unassigned() []api.UnassignedGroup {
	var list api.UnassignedBackups
	decodeJSON(u.t, u.must("backup-store unassigned vault -o json"), &list)
	return list.Groups
}

func (u backupUser) backupsOf(tenant string) (all []api.Backup) {
	decodeJSON(u.t, u.must("backup list -o json --tenant "+tenant), &all)
	return all
}

func (u backupUser) detachVault() {
	u.eventually("the store is deleted", func() bool {
		_, got := u.runOnly(u.t, strings.Fields("backup-store delete vault --yes"))
		return got.status == 0
	})
}

func TestANewTenantGetsNoBackupsOfItsNamesake(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	attach := "backup-store attach vault --take-over --url " + u.dir + "/vault --recovery-key " + u.dir + "/key"
	u.must("tenant create acme")
	u.must("secret put token --tenant acme --file " + writeIn(t, u.dir, "token", "hunter2-hunter2"))
	file := strings.NewReplacer(`"web"`, `"ledger"`, `image = "disk"`, `size = "1MiB"`, "uefi", "bios").Replace(backedUpFile)
	u.must("apply --tenant acme -f " + writeIn(t, u.dir, "vm.hcl", file))
	u.must("backup create ledger --tenant acme --name former")
	u.must("vm delete web --purge --yes")
	u.detachVault()
	u.must("tenant erase acme --yes")
	u.must("tenant create acme")

	u.says(attach, "belong to no tenant of this cluster: 1")
	if kept, inherited := u.backups(), u.backupsOf("acme"); len(kept) != 1 || len(inherited) != 0 {
		t.Fatalf("default has %+v, acme has %+v", kept, inherited)
	}
	u.exits(3, "secret get token --tenant acme")
	u.must("backup-store gc vault")
	if got := u.unassigned(); len(got) != 1 || got[0].Tenant != "acme" || got[0].VMText() != "ledger" {
		t.Fatalf("unassigned: %+v", got)
	}
	for _, key := range []string{"customer --role admin --tenant-only acme", "staff --role operator"} {
		other := backupUser{user: u.withNewKey(key)}
		other.fails("backup-store unassigned vault")
		other.fails("backup-store assign vault --all --yes")
	}

	u.says("backup-store assign vault --all --plan", "existing tenant acme")
	u.fails("backup-store assign vault --from nobody --yes", "no such unassigned backups")
	u.fails("backup-store assign vault --from acme --to archive --yes", "archive")
	u.must("tenant create archive")
	u.must("backup-store assign vault --from acme --to archive --yes")
	if len(u.unassigned())+len(u.backupsOf("acme")) != 0 {
		t.Fatalf("unassigned: %+v, acme has %+v", u.unassigned(), u.backupsOf("acme"))
	}
	u.says("secret get token --tenant archive", "hunter2")
	u.says("backup restore former --tenant archive --start", "restored and running")
	u.must("backup create ledger --tenant archive --name later")
	u.must("backup-store create far --url " + u.dir + "/far --recovery-key-out " + u.dir + "/far.key")
	u.must("backup copy former --tenant archive --to far")
	u.must("backup-store scrub vault")
	u.must("backup-store scrub far")
	for _, b := range u.backupsOf("archive") {
		u.says("backup verify --tenant archive "+b.Name, "is intact")
	}
	u.must("backup delete former --tenant archive --yes")
	u.eventually("the backup is gone", func() bool { return len(u.backupsOf("archive")) == 2 })
	u.must("backup-store gc vault")
	if len(u.unassigned()) != 0 || len(u.backupsOf("archive")) != 2 {
		t.Errorf("the deleted backup has returned: %+v", u.unassigned())
	}
}

func TestAnotherClusterAssignsNamesakesOneByOne(t *testing.T) {
	t.Parallel()
	u := backupUser{user: userOfDev(t, t.TempDir()), dir: t.TempDir()}
	attach := "backup-store attach vault --url " + u.dir + "/vault --recovery-key " + u.dir + "/key"
	backUp := func(vm string) {
		u.must("vm create " + vm + " --tenant acme --memory 64MiB --disk 1MiB")
		u.must("backup create " + vm + " --tenant acme --name of-" + vm)
	}
	u.must("backup-store create vault --url " + u.dir + "/vault --recovery-key-out " + u.dir + "/key")
	u.must("tenant create acme")
	backUp("old")
	u.detachVault()
	u.must("tenant erase acme --yes")
	u.must("tenant create acme")
	u.must(attach + " --take-over")
	backUp("new")

	next := backupUser{user: userOfDev(t, t.TempDir()), dir: u.dir}
	next.must(attach)
	next.exits(3, "tenant show acme")
	next.fails("backup-store assign vault --all --yes", "--from-id")
	next.must("backup-store assign --yes vault --from acme --from-id " + u.idOf("tenant", "acme"))
	backUp("later")
	next.must(attach)
	got := next.backupsOf("acme")
	if left := next.unassigned(); len(got) != 2 || got[0].VM == "old" || got[1].VM == "old" || len(left) != 1 || left[0].VMText() != "old" {
		t.Errorf("acme has %+v; unassigned: %+v", got, left)
	}
}
