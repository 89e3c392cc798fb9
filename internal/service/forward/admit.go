package forward

import (
	"context"
	"net/netip"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Claim is a floating address, or ports on every node.
type Claim struct {
	Address netip.Addr        `json:"address,omitzero"`
	Ports   []api.PortMapping `json:"ports,omitzero"`
}

// Hosts is the backend that asks the nodes about addresses and ports which the replicated state does not know.
type Hosts interface {
	// HostConflict says which host uses the claim; empty: none of those that answered.
	HostConflict(ctx context.Context, claim Claim) string
}

// exposing is unattended, so that a service stays reachable when the user who published it leaves.
func exposing(vm *api.VM) service.Target {
	return service.Target{Verb: authz.Update, Kind: api.KindVM, Object: &vm.Meta, Mode: service.Unattended}
}

func targets(view *fsm.View, o api.Object) []service.Target {
	f := o.(*api.Forward)
	vm := fsm.VMs.Get(view, api.Key(f.Tenant, f.VM))
	if vm == nil {
		return nil
	}
	return []service.Target{exposing(vm)}
}

// admitForward asks only about the allowed ranges, so that a tenant cannot list the hosts' other addresses and ports.
func admitForward(c service.Caller, view *fsm.View, before, after api.Object) error {
	f := after.(*api.Forward)
	// As one of the type's RequiredPermissions, this would make a later deny rule for the VM count as a demotion, which stops nothing.
	if err := c.Require(api.RequiredPermission{Verb: string(authz.Update), Kind: api.KindVM, Tenant: f.Tenant, Name: f.VM}); err != nil {
		return err
	}
	was, _ := before.(*api.Forward)
	sameAddress := was != nil && was.Address == f.Address
	config := fsm.Settings(view)
	if f.Address != "" {
		if sameAddress || !fsm.AllowsFloating(view, f.Tenant, f.Floating()) {
			return nil
		}
		return checkHosts(c, "address", Claim{Address: f.Floating()})
	}
	ports := slices.DeleteFunc(f.Mappings(), func(m api.PortMapping) bool {
		return !config.AllowsNodePorts(m) || sameAddress && slices.Contains(was.Mappings(), m)
	})
	return checkHosts(c, "ports", Claim{Ports: ports})
}

func admitAPIAddress(c service.Caller, view *fsm.View, _, after api.Object) error {
	text := after.(*api.Config).APIAddress
	if text == fsm.Settings(view).APIAddress {
		return nil
	}
	address, _ := netip.ParseAddr(text) // zero: the setting is cleared
	return checkHosts(c, "api_address", Claim{Address: address})
}

func checkHosts(c service.Caller, field string, claim Claim) error {
	hosts, ok := service.Backend[Hosts](c)
	if !ok || !claim.Address.IsValid() && len(claim.Ports) == 0 {
		return nil
	}
	if conflict := hosts.HostConflict(c.Context(), claim); conflict != "" {
		return api.Errorf(api.CodeConflict, "%s", conflict).At(field).Do("choose another one")
	}
	return nil
}
