package secret

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{api.KindSecretHook: judgeHooks},
		Actors: map[string]service.Actor{
			api.KindSecretHook: {Targets: targets, Unattended: unattended},
		},
	}
}
