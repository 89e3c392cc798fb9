package ha

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		PlanNotes:  planNotes,
		Safeguards: safeguards,
		Conditions: map[string]service.Judge{api.KindNode: judgeNodes, authz.KindCluster: judgeCluster},
	}
}

func judgeNodes(r *service.Report) {
	judgeFailovers(r)
	judgeWatchdogs(r)
}

func judgeCluster(r *service.Report) {
	judgeSetUp(r)
	judgeResets(r)
}
