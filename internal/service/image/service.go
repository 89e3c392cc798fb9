package image

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Admit:      map[string]service.Admit{api.KindVM: admitVM},
		Conditions: map[string]service.Judge{api.KindImage: judgeImages},
		PlanNotes:  planNotes,
	}
}
