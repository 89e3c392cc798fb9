package vm

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{api.KindVM: judgeVMs},
		Admit:      map[string]service.Admit{api.KindVM: admit},
		Losses:     []service.LossRule{{Concerns: mayLose, Find: losses}, {Concerns: rebuilds, Find: rebuildLosses}},
		PlanNotes:  planNotes,
		Safeguards: safeguards,
		Routes:     append(sshRoutes(), defaultsRoute(), storageRoute(), setupRoute(), rebuildRoute()),
	}
}
