package vcenter

import (
	"context"
	"strings"
	"time"

	"github.com/vmware/govmomi/event"
	"github.com/vmware/govmomi/view"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/internal/client/vsphere"
)

const folderDepthMax = 64

type entity struct {
	name   string
	parent reference
}

func (s *server) Inventory(_ vsphere.None, out *vsphere.Inventory) error {
	if err := s.do("read the inventory", s.readEntities); err != nil {
		return err
	}
	out.Paths = map[string]string{}
	for ref, e := range s.entities {
		switch ref.Type {
		case "VirtualMachine":
			out.Paths[ref.Value] = s.path(ref)
		case "Datastore":
			out.Datastores = append(out.Datastores, unescape(e.name))
		case "Network", "DistributedVirtualPortgroup", "OpaqueNetwork":
			out.Networks = append(out.Networks, unescape(e.name))
		}
	}
	return nil
}

func (s *server) readEntities(ctx context.Context) error {
	all, err := view.NewManager(s.client).CreateContainerView(ctx, s.client.ServiceContent.RootFolder, nil, true)
	if err != nil {
		return err
	}
	defer release(all.Destroy)
	s.entities = map[reference]entity{}
	for kind, properties := range map[string][]string{
		"Folder": {"parent"}, "Datacenter": {"parent"}, "Network": nil, "Datastore": nil,
		"VirtualMachine": {"parent", "parentVApp"}, "VirtualApp": {"parentFolder", "parentVApp"},
	} {
		var found []types.ObjectContent
		if err := all.Retrieve(ctx, []string{kind}, append(properties, "name"), &found); err != nil {
			return err
		}
		for _, o := range found {
			s.entities[local(o.Obj)] = entityOf(o)
		}
	}
	return nil
}

// local omits the GUID of the server, which only some references have.
func local(ref reference) reference { return reference{Type: ref.Type, Value: ref.Value} }

func entityOf(o types.ObjectContent) (e entity) {
	for _, p := range o.PropSet {
		switch value := p.Val.(type) {
		case string:
			e.name = value
		case reference:
			e.parent = local(value)
		}
	}
	return e
}

// path is e.g. /DC/vm/Shop/web. A slash within a name stays escaped.
func (s *server) path(ref reference) (path string) {
	for range folderDepthMax {
		e, known := s.entities[local(ref)]
		if !known {
			break
		}
		path = "/" + e.name + path
		ref = e.parent
	}
	return path
}

// unescape decodes the three characters that vSphere escapes in names.
func unescape(name string) string {
	return strings.NewReplacer("%2f", "/", "%2F", "/", "%5c", `\`, "%5C", `\`, "%25", "%").Replace(name)
}

func (s *server) Inspect(ref string, out *vsphere.VM) error {
	return s.do("read the VM in vSphere", func(ctx context.Context) error {
		vm := s.vm(ref)
		var state mo.VirtualMachine
		if err := vm.Properties(ctx, vm.Reference(), []string{"name", "config", "runtime", "guest", "snapshot"}, &state); err != nil {
			return err
		}
		d := describe(&state, s.entities)
		d.Path = s.path(state.Self)
		started, err := s.lastStart(ctx, state.Self)
		if err != nil {
			return err
		}
		d.Mark.Started = started
		if err := s.checkAccess(ctx, d); err != nil {
			return err
		}
		*out = d.VM
		return nil
	})
}

// lastStart uses a collector, because ESXi does not implement QueryEvents.
func (s *server) lastStart(ctx context.Context, vm reference) (last time.Time, err error) {
	collector, err := event.NewManager(s.client).CreateCollectorForEvents(ctx, types.EventFilterSpec{
		Entity:      &types.EventFilterSpecByEntity{Entity: vm, Recursion: types.EventFilterSpecRecursionOptionSelf},
		EventTypeId: []string{"VmPoweredOnEvent", "DrsVmPoweredOnEvent", "VmRestartedOnAlternateHostEvent"},
	})
	if err != nil {
		return last, err
	}
	defer release(collector.Destroy)
	events, err := collector.LatestPage(ctx)
	for _, e := range events {
		if at := e.GetEvent().CreatedTime; at.After(last) {
			last = at
		}
	}
	return last, err
}
