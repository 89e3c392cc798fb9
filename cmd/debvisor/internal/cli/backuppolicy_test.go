//go:build linux

package cli

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

const goldPolicyFile = `
backup_policy "gold" {
  vms       = { tier = "gold" }
  store     = "vault"
  copy_to   = "second"
  every     = "8760h"
  bandwidth = "1GiB"
  keep_last = 1
  rto       = "1h"
  test { every = "168h" }
}`

func (u backupUser) policyCopiesAndTests() {
	u.must("backup-store create second --url " + u.dir + "/second --recovery-key-out " + u.dir + "/second.key")
	u.must("vm delete copy --purge --yes")
	file := " -f " + writeIn(u.t, u.dir, "policy.hcl", goldPolicyFile)
	u.says("plan"+file, "covers web")
	u.must("apply" + file)
	u.eventually("the policy's backup is copied and tested", func() bool {
		all := u.backups()
		return slices.ContainsFunc(all, func(b api.Backup) bool { return b.Store == "second" && b.Good() }) &&
			slices.ContainsFunc(all, func(b api.Backup) bool { return b.Test != nil && b.Test.Passed })
	})
	u.eventually("the test's VM is gone", func() bool { return !strings.Contains(u.must("vm list").out, "restore-test") })
	var status api.BackupStatus
	decodeJSON(u.t, u.must("backup status -o json"), &status)
	if len(status.VMs) != 1 || !backedUp(status.VMs[0]) || status.Stores[1].DedupRatio < 2 {
		u.t.Errorf("got %+v", status)
	}
	u.fails("backup-store delete vault", "backup_policy")
	u.says("why backup_policy/gold", "covers web")
	u.says("backup-policy list", "tier=gold", "last 1")
	u.must("backup-policy delete gold")
}
