package standby

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Status is fsm.StandbyStatusOf with the last placement decision: a failover is blocked if the standby's node cannot run the VM.
func Status(view *fsm.View, s *api.LocalStandby, now time.Time) api.StandbyStatus {
	status := fsm.StandbyStatusOf(view, s, now)
	if status.State != api.StandbyFailingOver || !fsm.StandbyFailover(view, fsm.VMOfStandby(view, s), now).Due {
		return status
	}
	d := fsm.Instances.Get(view, s.Name).Decision
	if d != nil && len(d.Candidates) == 1 && d.Candidates[0].Node == status.Node && !d.Candidates[0].Fits {
		status.State = api.StandbyBlocked
		status.Reason = d.Summary
		status.Obstacle = d.Summary
	}
	return status
}
