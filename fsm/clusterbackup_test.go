package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestARequestedClusterBackupNeedsVersion4(t *testing.T) {
	t.Parallel()
	for _, version := range []uint32{3, 4} {
		c, _ := withOpenStore(t, version)
		out := c.propose(fsm.SubmitTask.Entry(fsm.MaintenanceTask("now", "vault", api.MaintainArgs{ClusterBackup: true})))
		if (out.Err == nil) != (version == 4) {
			t.Errorf("at version %d: %v", version, out.Err)
		}
	}
}
