package balance

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{Conditions: map[string]service.Judge{authz.KindCluster: judgeBalancing}}
}

func judgeBalancing(r *service.Report) {
	if fsm.Settings(r.View).Balance != api.BalanceAuto {
		return
	}
	c := r.Check(r.Cluster(), api.EventBalancingBlocked)
	c.Reveals = api.KindNode
	report := r.Hosts[r.Status.Leader].Balance
	switch {
	case report == nil:
		c.Unknown("automatic balancing has not measured the nodes yet")
	case report.Unmeasured != "":
		c.Fail("automatic balancing %s", report.Summary).See("health node/%s", report.Unmeasured)
		c.Manually("Repair node %s, or cordon it to balance the other nodes.", report.Unmeasured)
	case report.Overloaded != "":
		c.Fail("automatic balancing %s", report.Summary).See("node show %s", report.Overloaded)
		c.Manually("Migrate or resize VMs of node %s by hand, or raise balance_threshold_percent.", report.Overloaded)
	default:
		c.OK("automatic balancing %s", report.Summary)
	}
}
