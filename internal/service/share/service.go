package share

import (
	"context"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/share/mount"
)

// Inspector is the backend that asks nodes about a share, which need not be stored yet.
type Inspector interface {
	// InspectShare returns one report for each node, within a few seconds.
	InspectShare(ctx context.Context, spec mount.Spec, nodes []string) []mount.Report
}

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Admit:      map[string]service.Admit{api.KindPool: admit, api.KindBackupStore: admit},
		PlanNotes:  planNotes,
		Advise:     advise,
		Conditions: map[string]service.Judge{api.KindPool: judgeMounts},
		Routes: []service.Route{
			lockTestRoute(),
			statusRoute(api.KindPool, "/v1/pools/{name}/mounts", "Show which nodes have mounted the NFS export of a pool"),
			statusRoute(api.KindBackupStore, "/v1/backup_stores/{name}/mounts", "Show which nodes have mounted the share of a store"),
		},
	}
}

type nameInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the pool or backup store"`
}

func statusRoute(kind, path, summary string) service.Route {
	route := service.Route{Method: http.MethodGet, Path: path, Summary: summary, Answer: []api.MountStatus{},
		Right:       authz.Right{Verb: authz.Read, Kind: kind, Scope: authz.ScopeCluster},
		Description: "Lists the nodes that the caller may read. The list is empty for an object without a share."}
	return service.Handle(route, func(r service.Request, in *nameInput) error {
		view := r.ReadAvailable()
		object := fsm.ObjectOf(view, kind, in.Name)
		if object == nil {
			return api.Errorf(api.CodeNotFound, "does not exist").On(kind, in.Name)
		}
		statuses := []api.MountStatus{}
		for _, report := range inspect(r, view, mount.SpecOf(object)) {
			statuses = append(statuses, report.MountStatus)
		}
		return r.Answer(statuses)
	})
}

// inspect asks the nodes of a share that the caller may read.
func inspect(c service.Caller, view *fsm.View, spec mount.Spec) []mount.Report {
	inspector, ok := service.Backend[Inspector](c)
	if !ok {
		return nil
	}
	var nodes []string
	for node := range fsm.Nodes.All(view) {
		if spec.On(node) && c.Sees(api.KindNode, node.Name) {
			nodes = append(nodes, node.Name)
		}
	}
	return inspector.InspectShare(c.Context(), spec, nodes)
}
