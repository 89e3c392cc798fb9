package daemon

import (
	"context"
	"time"

	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

const reportTimeout = 10 * time.Second

// marks implements backup.Marks.
type marks struct{ node daemon.Node }

// View implements backup.Marks.
func (m marks) View() *fsm.View { return m.node.Cluster.State().Read() }

// Report implements backup.Marks.
func (m marks) Report(ctx context.Context, report fsm.DamageReport) {
	self := fsm.Nodes.Get(m.View(), m.node.Name)
	if self == nil {
		return
	}
	report.Node = self.Name
	report.Epoch = self.Epoch
	entry := fsm.ReportBackupDamage.Entry(report)
	entry.By = "node:" + self.Name
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reportTimeout)
	defer cancel()
	out, err := m.node.Cluster.Propose(ctx, entry)
	if err == nil && out.Err != nil {
		err = out.Err
	}
	if err != nil {
		m.node.Logger.Warn("cannot record the damage of backups", "store", report.Store, "error", err)
	}
}
