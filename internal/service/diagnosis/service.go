package diagnosis

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{Routes: []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/diagnose/{kind}/{name}", Answer: api.Diagnosis{},
			Right:       authz.Right{Verb: authz.Read, Kind: api.KindVM, Scope: authz.ScopeTenant}, // the path's kind replaces it
			Summary:     "List the facts about the problem of an object or an alert, most relevant first",
			Description: "Needs the permission to read the object, and describes only what the caller may read. Works without a quorum."}, serve),
	}}
}

type input struct {
	Kind   string `path:"kind" maxLength:"32" doc:"kind of the object, e.g. vm or alert"`
	Name   string `path:"name" maxLength:"200" doc:"name of the object"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the object; default: default"`
}

func serve(r service.Request, in *input) error {
	kind, _ := api.LookupKind(in.Kind) // the API has checked it
	d, err := Diagnose(r, r.ReadAvailable(), kind.Name, kind.Key(r.Tenant(), in.Name))
	if err != nil {
		return err
	}
	return r.Answer(d)
}
