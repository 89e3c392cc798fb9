package tenant

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	route := func(verb, summary string, body any) service.Route {
		return service.Route{Method: http.MethodPost, Path: "/v1/tenants/{name}/" + verb, Change: true, Body: body, Answer: api.Tenant{},
			Right: service.InCluster(authz.Update, api.KindTenant), Summary: summary}
	}
	return service.Service{
		Admit:     map[string]service.Admit{api.KindVM: admitSchedules, api.KindJob: admitSchedules, api.KindBackupPolicy: admitSchedules},
		PlanNotes: planNotes,
		Routes: []service.Route{
			service.Handle(route("suspend", "Shut down a tenant's VMs, stop its jobs and lock out its users", api.SuspendArgs{}), suspend),
			service.Handle(route("resume", "End a tenant's suspension, and start the VMs that ran before", nil), resume),
		},
	}
}

func suspend(r service.Request, in *service.NamedChange) error {
	body := fsm.TenantSuspension{Name: in.Name}
	if err := r.DecodeOptional(&body.SuspendArgs); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, fsm.SuspendTenant.Entry(body), r.AnswerStored(api.KindTenant, in.Name))
}

func resume(r service.Request, in *service.NamedChange) error {
	if err := r.DecodeOptional(&struct{}{}); err != nil {
		return err
	}
	return r.Change(in.WriteOptions, fsm.ResumeTenant.Entry(fsm.Named{Name: in.Name}), r.AnswerStored(api.KindTenant, in.Name))
}
