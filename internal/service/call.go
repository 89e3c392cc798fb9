package service

import (
	"context"
	"net/url"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Call is a request to a route of this node's API. It passes the same checks as one from the network, except for rate limits.
type Call struct {
	Method, Path string
	Tenant       string // empty for a kind without tenants
	Query        url.Values
	Body         any
	IfMatch      string
	RequestID    string // default: a random one

	AcceptDataLoss bool // consent was given earlier; otherwise the call has that of the caller's own request
}

// Preview is the plan of a Call.
type Preview struct {
	api.Plan
	Denied error // why the caller may plan the call, but not send it
}

// Sender sends calls with the permissions of a Caller.
type Sender interface {
	// Send decodes the response into answer, unless that is nil.
	Send(call Call, answer any) error
	// Preview changes nothing.
	Preview(call Call) (*Preview, error)
	// RunAs identifies the caller to Delegator.ActAs.
	RunAs() api.RunAs
}

// Delegator gives the leader's loops a Caller, for use by one goroutine. The HTTP server implements it.
type Delegator interface {
	// Observer may read and plan everything, and change nothing.
	Observer(ctx context.Context, view *fsm.View) Caller
	// ActAs returns a user or key with its current permissions; nil if it was deleted or disabled, or has expired.
	ActAs(ctx context.Context, view *fsm.View, who api.RunAs) Caller
}
