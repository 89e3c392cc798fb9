package forward

import (
	"cmp"
	"fmt"
	"net/netip"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Path is where a forward leads now.
type Path struct {
	Node    string         // that runs the VM; empty: the forward is inactive
	Targets []netip.Prefix // as from fsm.ForwardTargets
	Leased  bool           // the VM stops when the node's lease ends

	Reason string // why it is inactive
	Off    bool   // because a user has stopped the VM
	Down   bool   // because the VM should run and does not
}

// PathOf resolves a forward. With a nil authority, its owner is not checked.
func PathOf(authority service.Authority, view *fsm.View, f *api.Forward) Path {
	vm := fsm.ForwardedVM(view, f)
	if vm == nil {
		return Path{Reason: "its VM was deleted"}
	}
	if authority != nil {
		if err := service.OwnerOf(authority, view, api.KindForward, f).Check(exposing(vm)); err != nil {
			return Path{Reason: api.AsError(err).Message}
		}
	}
	addresses := fsm.ForwardTargets(view, f, vm)
	if len(addresses) == 0 {
		return Path{Reason: fmt.Sprintf("vm %s has no matching address on a NAT network", vm.Name)}
	}
	i := cmp.Or(fsm.Instances.Get(view, vm.ID), &api.Instance{})
	switch {
	case i.Owner != "" && (i.State == api.InstanceRunning || i.State == api.InstancePaused):
		return Path{Node: i.Owner, Targets: addresses, Leased: i.Guard == api.HALease}
	case !vm.On():
		return Path{Reason: fmt.Sprintf("vm %s is off", vm.Name), Off: true}
	}
	return Path{Reason: fmt.Sprintf("vm %s is not running", vm.Name), Down: true}
}

func keyOf(f *api.Forward) string { return api.Key(f.Tenant, f.Name) }
