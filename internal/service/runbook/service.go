package runbook

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Actors:     map[string]service.Actor{api.KindRunbook: {Targets: targets, Unattended: withoutOwner}},
		Admit:      map[string]service.Admit{api.KindRunbook: admit},
		Conditions: map[string]service.Judge{api.KindRunbook: judge},
		Losses:     []service.LossRule{{Concerns: savesDestructive, Find: losses}},
		PlanNotes:  planNotes,
		Why: map[string]service.Why{
			api.KindRunbook:  {Summary: presentRunbook, Related: relatedProposals, Elsewhere: presentBuiltIn},
			api.KindProposal: {Summary: presentProposal, Change: proposalChange},
		},
		Routes: routes(),
	}
}
