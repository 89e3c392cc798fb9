package oidc

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{PlanNotes: planNotes, Routes: []service.Route{testRoute()}}
}

// planNotes only warns: to reorder the grants would give users roles that they do not have today.
func planNotes(c service.Caller, plan *service.Plan) error {
	plan.HideWithRevisions(func(change api.Change) bool { return fsm.IsSignIn(change.Kind) })
	noteActivation(c, plan)
	for _, change := range plan.Changes {
		if change.Kind != api.KindOIDC {
			continue
		}
		provider := fsm.OIDCProviders.Get(plan.After, change.Key)
		if provider == nil {
			continue
		}
		for i, grant := range provider.Grants {
			if first := provider.Grant([]string{grant.Group}); first != &provider.Grants[i] {
				plan.Add(plannote.Warning("grant_shadowed",
					"OIDC provider %s: the grant for %q never applies, because the one for %q comes first; reorder the grants",
					provider.Name, grant.Group, first.Group).On(change.Kind, change.Key))
			}
		}
	}
	return nil
}
