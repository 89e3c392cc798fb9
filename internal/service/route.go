package service

import (
	"context"

	"github.com/danielgtaylor/huma/v2"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Route is an operation of the HTTP API. Build it with Handle. The API checks Right before the handler runs, and does not
// start if a route lacks one.
type Route struct {
	Method, Path string
	Right        authz.Right
	Summary      string
	Description  string
	Change       bool  // its parameters embed WriteOptions
	Socket       bool  // it calls Request.Accept, and creates an object of the kind of Right
	Console      bool  // it calls Request.OpenConsole
	Blocking     bool  // it waits on purpose, so it counts as a blocking query and is never logged as slow
	Body, Answer any   // zero values of the JSON bodies; nil: none
	BodyBytes    int64 // limit of a body that may be larger than that of other verbs

	// Register is set by Handle. It adds the operation to a router, and passes each request to run.
	Register func(router huma.API, op huma.Operation, run func(huma.Context, func(Request) error))
}

// Handle gives a route its handler. The fields of In are its parameters, with huma's tags.
func Handle[In any](route Route, serve func(Request, *In) error) Route {
	route.Register = func(router huma.API, op huma.Operation, run func(huma.Context, func(Request) error)) {
		huma.Register(router, op, func(_ context.Context, in *In) (*huma.StreamResponse, error) {
			return &huma.StreamResponse{Body: func(ctx huma.Context) {
				run(ctx, func(r Request) error { return serve(r, in) })
			}}, nil
		})
	}
	return route
}

// WriteOptions are the parameters of every change.
type WriteOptions struct {
	Plan           bool   `query:"plan" doc:"dry run: return the planned changes without applying them"`
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"112" doc:"request ID: a retry with the same ID returns the first response"`
	AcceptDataLoss bool   `header:"X-Debvisor-Accept-Data-Loss" doc:"allow the permanent loss of data that the request does not name"`
}

// Request is an authorized request to a Route.
type Request interface {
	Caller
	// Tenant is the tenant of a route with authz.ScopeTenant.
	Tenant() string
	// ClusterAdmin reports whether the caller has the role admin in all tenants.
	ClusterAdmin() bool
	// Read returns a state that has every acknowledged write.
	Read() (*fsm.View, error)
	// ReadAvailable returns a state as new as the leader's if that answers soon, and otherwise the state of this node.
	ReadAvailable() *fsm.View
	// Decode reads the JSON body strictly.
	Decode(body any) error
	// Answer sends JSON with status 200.
	Answer(body any) error
	// Accept upgrades the request to a WebSocket. An error of serve becomes the last message, {"error": PROBLEM}.
	Accept(serve func(Socket) error) error
	// OpenConsole upgrades the request to a WebSocket, and joins it to a console of a VM, e.g. api.ConsoleSSH, until that ends.
	OpenConsole(vm, kind string) error
	// Audit records the request in the audit log although it changes nothing, e.g. because it sends data out of the cluster.
	Audit(reason string)
	// Commit proposes an entry in the caller's name, and sends no answer. It checks no permission.
	Commit(entry fsm.Entry) (fsm.Outcome, error)
	// AdmitApply checks the operations as POST /v1/apply does, and returns them in their stored form. It changes nothing.
	AdmitApply(apply api.Apply) (fsm.Operations, error)
	// PlanOf returns the plan of an admitted entry, and sends no answer.
	PlanOf(entry fsm.Entry) (*api.Plan, error)
	// Forecast decides, by their keys, where the VMs that lack a node after the entries would start. It checks no permission.
	Forecast(entries ...fsm.Entry) map[string]api.Decision
	// PlanTogether lets the route of each call admit it, and returns one plan for all. It sends no answer.
	PlanTogether(calls []Call) (*api.Plan, error)
	// Change admits an entry, and then answers with its plan, or commits it and calls done.
	Change(options WriteOptions, entry fsm.Entry, done func(fsm.Outcome) error) error
}
