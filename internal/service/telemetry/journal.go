package telemetry

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// JournalReader reads the systemd journal of any node. The daemon implements it.
type JournalReader interface {
	HostJournal(ctx context.Context, node string, q api.JournalQuery) (*api.NodeJournal, error)
}

type journalInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the node"`
	Source string `query:"source" enum:"debvisor,libvirt,kernel" default:"debvisor" doc:"debvisor is the agent and the supervisor"`
	Boot   string `query:"boot" enum:"current,previous" default:"current" doc:"boot of the host"`
	Before string `query:"before" maxLength:"256" doc:"the field older of the newer page"`
	Tail   int    `query:"tail" minimum:"1" maximum:"500" default:"100" doc:"maximum number of lines, counted from the end"`
}

func journalRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/nodes/{name}/journal", Answer: api.NodeJournal{},
		Right:       authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster},
		Summary:     "Show a page of the systemd journal of a node's host",
		Description: "Requires the permission to update the node, because the journal names the objects and users of all tenants."},
		serveJournal)
}

func serveJournal(r service.Request, in *journalInput) error {
	if fsm.Nodes.Get(r.ReadAvailable(), in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindNode, in.Name)
	}
	reader, ok := service.Backend[JournalReader](r)
	if !ok {
		return api.Errorf(api.CodeUnavailable, "this server cannot read the journal of a host")
	}
	query := api.JournalQuery{Source: in.Source, Boot: in.Boot, Before: in.Before, Tail: in.Tail}
	page, err := reader.HostJournal(r.Context(), in.Name, query)
	if err != nil {
		return err
	}
	return r.Answer(page)
}
