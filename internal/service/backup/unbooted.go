package backup

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// withBootDoubts adds an unknown verdict for each restore test that never saw the guest boot. It is a check of its own, so that
// such a test still ends the alert about a failed one.
func withBootDoubts(verdicts []fsm.BackupVerdict) []fsm.BackupVerdict {
	for _, v := range verdicts {
		if v.Unbooted == "" || v.State != api.ConditionOK {
			continue
		}
		verdicts = append(verdicts, fsm.BackupVerdict{Code: v.Code, Policy: v.Policy, Check: "boot", State: api.ConditionUnknown,
			Reason:  "its last restore test did not see the guest boot",
			Manual:  "Run qemu-guest-agent in the guest, and let backups quiesce it. Then take a backup of the running VM, and test that.",
			Command: new(cmdline.New("backup show %s", v.Unbooted)), Inspects: true})
	}
	return verdicts
}
