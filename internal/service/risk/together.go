package risk

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

const requestsBytesMax = 16 << 20

func routes() []service.Route {
	return []service.Route{service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/plan",
		Body: api.PlanRequests{}, BodyBytes: requestsBytesMax, Answer: api.Plan{},
		Right:   authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf},
		Summary: "Plan several requests as one change",
		Description: "Changes nothing. Each request needs the permissions of its own plan. The result also has the risks that only " +
			"arise together, such as deleting both backups of a VM."}, planTogether)}
}

func planTogether(r service.Request, _ *struct{}) error {
	var body api.PlanRequests
	if err := r.Decode(&body); err != nil {
		return err
	}
	if n := len(body.Requests); n == 0 || n > api.PlanRequestsMax {
		return api.Invalid("requests", "has %d requests", n).Allow("1 to %d", api.PlanRequestsMax)
	}
	var calls []service.Call
	for i, request := range body.Requests {
		target, err := url.ParseRequestURI(request.Path)
		changes := slices.Contains([]string{http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}, request.Method)
		if err != nil || target.Host != "" || !changes {
			return api.Invalid("requests", "request %d is not a change", i+1).Allow("POST, PUT, PATCH or DELETE, and a path below /v1")
		}
		call := service.Call{Method: request.Method, Path: target.Path, Query: target.Query(), IfMatch: request.IfMatch}
		if len(request.Body) > 0 {
			call.Body = request.Body
		}
		calls = append(calls, call)
	}
	plan, err := r.PlanTogether(calls)
	if err != nil {
		return err
	}
	return r.Answer(plan)
}
