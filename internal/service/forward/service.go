package forward

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Actors:     map[string]service.Actor{api.KindForward: {Targets: targets}},
		Admit:      map[string]service.Admit{api.KindForward: admitForward, api.KindConfig: admitAPIAddress},
		PlanNotes:  planNotes,
		Safeguards: safeguards,
		Why:        map[string]service.Why{api.KindForward: {Summary: summary}},
		Conditions: map[string]service.Judge{api.KindForward: judgeForwards, authz.KindCluster: judgeAPIAddress},
	}
}
