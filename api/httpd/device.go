package httpd

import (
	"fmt"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

func (s *Server) registerDevices() error {
	return handle(s, route{method: http.MethodPost, path: "/v1/nodes/{name}/scan-devices", answer: api.Action{},
		change: true, class: classChange, bytes: VerbBytesMax,
		right:   authz.Right{Verb: authz.Update, Kind: api.KindNode, Scope: authz.ScopeCluster},
		summary: "Refresh the PCI and USB devices of a node"}, func(x *exchange, in *namedInput) error {
		return x.submitTask(in.Plan, api.TaskScanDevices, api.KindNode, in.Name, api.RenewArgs{Node: in.Name})
	})
}

func (s *story) presentDevicePool(key string) string {
	reserved, free := fsm.DevicePoolUse(s.view, fsm.DevicePools.Get(s.view, key))
	return fmt.Sprintf("device pool %s has %d reserved and %d free devices", key, reserved, free)
}
