package trash

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		PlanNotes:  planNotes,
		Losses:     []service.LossRule{{Concerns: mayDestroy, Find: losses}},
		Safeguards: safeguards,
	}
}

func safeguards(s *service.Survey) {
	for was, is := range service.Edited(s, fsm.Configs) {
		if is.TrashFor() < was.TrashFor() {
			s.Weaken(api.RiskTrash, api.KindConfig, &is.Meta,
				strength.Change("the time for which the trash keeps deleted VMs and volumes", was.TrashFor(), is.TrashFor()))
		}
	}
}
