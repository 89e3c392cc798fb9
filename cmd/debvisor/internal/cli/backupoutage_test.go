//go:build linux

package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func (u backupUser) backupStatus() (status api.BackupStatus) {
	decodeJSON(u.t, u.must("backup status -o json"), &status)
	return status
}

// backedUp is true if a VM's only risk is that the test keeps all copies on one host.
func backedUp(s api.VMBackupStatus) bool {
	return s.Protection == api.ProtectionOK || s.Protection == api.ProtectionAtRisk && strings.HasPrefix(s.Reason, "all copies are on node")
}

func TestEveryTaskThatMissesItsStoreMarksIt(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("backup-store create west --url " + u.dir + "/west --recovery-key-out " + u.dir + "/west.key")
	for _, command := range []string{"backup verify first", "backup create web --store vault", "backup copy first --to west",
		"backup-store gc vault", "backup test first", "backup restore first --name copy"} {
		u.must("backup-store gc vault") // waits for earlier maintenance
		u.rename("vault", "away")
		u.fails(command)
		if row, s := u.vault(), u.backupStatus(); row.verdict().State != api.ConditionFailing || s.VMs[len(s.VMs)-1].Newest != "" {
			t.Errorf("after %s: %+v, %+v", command, row, s)
		}
		u.rename("away", "vault")
		u.must("backup-store check vault")
		if s := u.backupStatus(); s.Stores[0].State != "ready" || s.Stores[1].State != "ready" {
			t.Errorf("after %s and the repair: %+v", command, s.Stores)
		}
	}
}

func TestRepairsOfBackupsTakeEffectAtOnce(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.corruptOneBlock()
	u.fails("backup-store scrub vault")
	u.must("backup create web --name healed")
	if s := u.backupStatus().Stores[0]; s.State != "ready" {
		t.Errorf("the failed scrub outlasts the damage: %+v", s)
	}
	reaches := func(state string) func() bool {
		return func() bool {
			return slices.ContainsFunc(u.backups(), func(b api.Backup) bool { return b.Policy == "all" && b.State == state })
		}
	}
	u.must("tenant set default --quota-vms 1")
	u.rename("vault", "away")
	u.must("backup-policy create all --store vault --all-vms --every 8760h --test-every 24h")
	u.eventually("the backup has failed", reaches(api.BackupFailed))
	u.rename("away", "vault")
	u.must("backup-store check vault")
	u.eventually("the backup was retried", reaches(api.BackupReady))
	u.must("backup delete first --yes")
	u.eventually("the leader has had another round", func() bool { return len(u.backups()) == 2 })
	u.must("tenant set default --quota-vms 2")
	u.eventually("the refused test has run", func() bool { return backedUp(u.backupStatus().VMs[0]) })
}

func TestAStoreThatLostItsDataIsNoticed(t *testing.T) {
	t.Parallel()
	for _, folder := range []string{"data", "data/default/manifests", "data/default/packs"} {
		t.Run(folder, func(t *testing.T) {
			t.Parallel()
			u := withVault(t)
			u.must("backup create web --name second")
			u.says("backup-store check vault", "2 of 2")
			u.rename("vault/"+folder, "away")
			u.fails("backup-store check vault")
			u.wantDamaged("first", "second")
			if got := u.run(t, "backup-store", "scrub", "vault"); !strings.Contains(got.out+got.err, "default/second") {
				t.Errorf("the scrub names no backup: %+v", got)
			}
			u.rename("away", "vault/"+folder)
			u.must("backup-store check vault")
			u.wantDamaged()

			u.rename("vault/"+folder, "away")
			u.must("backup restore first --name copy --wait=false")
			u.eventually("the other backup is marked", func() bool { return u.backupStatus().Stores[0].Damaged == 2 })
			u.must("backup create web --name third")
			u.holdsDisk("third", "key")
		})
	}
}

func TestARestoreFromAnUnavailableStoreOffersAnother(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("backup-store create west --url " + u.dir + "/west --recovery-key-out " + u.dir + "/west.key")
	u.must("backup copy first --to west")
	u.rename("vault", "away")
	u.fails("backup-store check vault")
	u.must("backup restore --vm web --name equal")
	u.rename("away", "vault")
	u.must("backup create web --store vault")
	u.rename("vault", "away")
	u.fails("backup-store check vault")
	if got := u.run(t, strings.Fields("backup restore --vm web --name older --plan")...); !strings.Contains(got.err, "west") {
		t.Errorf("no alternative in %+v", got)
	}
}
