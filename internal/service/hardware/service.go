package hardware

import (
	"net/http"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// checkAgeMax is how long a check counts as evidence. A dying controller can block the next one.
const checkAgeMax = 5 * time.Minute

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Conditions: map[string]service.Judge{api.KindNode: judgeNodes, api.KindPool: judgeCephPools, api.KindVM: judgeVMs},
		PlanNotes:  planNotes,
		Safeguards: safeguards,
		Advise:     adviseUnlocking,
		Routes: append(diskRoutes(), service.Handle(service.Route{
			Method: http.MethodGet, Path: "/v1/nodes/{name}/hardware", Answer: api.HardwareHealth{},
			Right:   authz.Right{Verb: authz.Read, Kind: api.KindNode, Scope: authz.ScopeCluster},
			Summary: "Show the health of a node's disks, arrays and bonds, with the VMs that depend on them"}, show),
			service.Handle(service.Route{
				Method: http.MethodGet, Path: "/v1/vms/{name}/encryption", Answer: api.VMEncryption{},
				Right:   authz.Right{Verb: authz.Read, Kind: api.KindVM, Scope: authz.ScopeTenant},
				Summary: "Show whether a VM's data is encrypted at rest"}, showEncryption)),
	}
}

type nodeInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the node"`
}

func show(r service.Request, in *nodeInput) error {
	view := r.ReadAvailable()
	if fsm.Nodes.Get(view, in.Name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindNode, in.Name)
	}
	health := healthOf(r.Evidence(r.Context(), view), in.Name)
	if health == nil {
		return api.Errorf(api.CodeUnavailable, "has not reported on its hardware").On(api.KindNode, in.Name).
			Do("[[see: %s]]", cmdline.New("health node/%s", in.Name))
	}
	for i := range health.Components {
		c := &health.Components[i]
		c.VMs = visible(r, api.KindVM, dependentVMs(view, in.Name, c))
		c.Pools = visible(r, api.KindPool, c.Pools)
		c.Stores = visible(r, api.KindBackupStore, c.Stores)
	}
	return r.Answer(health)
}

func visible(reader service.Caller, kind string, keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !reader.Sees(kind, key) })
}

// healthOf returns a copy of a node's last check; nil: there is none.
func healthOf(e *service.Evidence, node string) *api.HardwareHealth {
	host := e.Hosts[node]
	if host.Hardware == nil {
		return nil
	}
	components := append([]api.HardwareComponent{}, host.Hardware.Components...)
	for i := range components {
		if host.Hardware.Age > checkAgeMax && components[i].State == api.ConditionOK {
			components[i].State = api.ConditionUnknown
			components[i].Detail = "the check does not finish"
		}
	}
	return &api.HardwareHealth{Node: node, ObservedAt: host.At.Add(-host.Hardware.Age), Components: components}
}
