package httpd

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

type unreachableInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the VMs; * for all; default if omitted"`
}

// unreachableList names the nodes whose VMs are in an unknown state.
type unreachableList struct {
	Nodes []string `json:"nodes" doc:"names of unreachable nodes that hold a VM which the caller may list"`
}

// registerUnreachable serves callers who may list VMs, but may not read the status of the cluster.
func (s *Server) registerUnreachable() error {
	right := authz.Right{Verb: authz.List, Kind: api.KindVM, Scope: authz.ScopeTenant}
	return handle(s, route{method: http.MethodGet, path: "/v1/unreachable-nodes", right: right, answer: unreachableList{},
		summary: "List the nodes whose VMs are in an unknown state",
		about:   "The state of an instance is the last report of its node. Show it as unknown while its owner is in this list."},
		(*exchange).unreachableNodes)
}

func (x *exchange) unreachableNodes(*unreachableInput) error {
	sel, err := x.selection(x.s.resources[api.KindVM], x.tenant, nil)
	if err != nil {
		return err
	}
	status, err := x.s.members(x.ctx())
	if err != nil {
		return err
	}
	view, out := x.s.cfg.Cluster.State().Read(), unreachableList{Nodes: []string{}}
	for _, m := range status.Members {
		if !m.Unreachable() && status.Leader != "" { // without a leader, no node can report
			continue
		}
		for i := range fsm.Instances.By(view, "owner", m.Name) {
			if (sel.tenant == "" || sel.tenant == tenantOfKey(i.VM)) && x.shows(sel, view, i.VM) {
				out.Nodes = append(out.Nodes, m.Name)
				break
			}
		}
	}
	return x.answer(http.StatusOK, out)
}
