package httpd

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

func (s *Server) registerDevices() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/nodes/{name}/scan-devices", answer: api.Action{},
		change: true, class: classChange, bytes: VerbBytesMax,
		right:   authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster},
		summary: "Refresh the PCI and USB devices of a node"}, func(x *exchange, in *namedInput) error {
		return x.submitTask(in.Plan, api.TaskScanDevices, api.KindNode, in.Name, api.RenewArgs{Node: in.Name})
	})
}
