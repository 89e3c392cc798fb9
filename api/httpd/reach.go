package httpd

import (
	"encoding/json"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// mayReach refuses an entry by which the caller would come, through an object that
// the caller may change, to what is somebody else's: a secret, a disk, or a device of
// the hosts. It is asked about every change, so that neither an apply nor a revert
// leads around it.
func (x *exchange) mayReach(entry *fsm.Entry) error {
	if entry.Op != fsm.ApplyMany.Op() {
		return x.mayReachBy(entry.Op, entry.Body)
	}
	var in fsm.Operations
	if err := json.Unmarshal(entry.Body, &in); err != nil {
		return err
	}
	for _, o := range in.Operations {
		if err := x.mayReachBy(o.Op, o.Body); err != nil {
			return err
		}
	}
	return nil
}

func (x *exchange) mayReachBy(op string, body []byte) error {
	if kind, put := strings.CutSuffix(op, ".put"); put && x.s.resources[kind] != nil {
		if err := x.mayUse(x.s.resources[kind], body); err != nil {
			return err
		}
	}
	switch op {
	case api.KindVM + ".put":
		var vm api.VM
		if err := json.Unmarshal(body, &vm); err != nil {
			return err
		}
		before, err := x.replaced(&vm)
		if err != nil {
			return err
		}
		if err := x.mayRefer(before, &vm); err != nil {
			return err
		}
		if err := x.mayAttach(before, &vm); err != nil {
			return err
		}
		return x.mayGrant(before, &vm)
	case fsm.RevertVM.Op():
		var in fsm.VMRevert
		if err := json.Unmarshal(body, &in); err != nil {
			return err
		}
		return x.mayRevive(in)
	case api.KindVolume + ".put":
		var volume api.Volume
		if err := json.Unmarshal(body, &volume); err != nil || volume.Modified != 0 { // what one was made of is fixed
			return err
		}
		return x.mayCopy(volume.Tenant, copied{volume.Image, volume.Source, volume.Snapshot})
	case api.KindImage + ".put":
		var image api.Image
		if err := json.Unmarshal(body, &image); err != nil {
			return err
		}
		return x.mayChangeShared(image.Tenant, image.Name, image.Modified, image.Shared)
	case api.KindImage + ".delete":
		var d fsm.Deletion
		if err := json.Unmarshal(body, &d); err != nil {
			return err
		}
		return x.mayChangeShared(d.Tenant, d.Name, d.Modified, false)
	case api.KindNetwork + ".put":
		var network api.Network
		if err := json.Unmarshal(body, &network); err != nil {
			return err
		}
		return x.mayPlugIn(&network)
	}
	return nil
}

// mayPlugIn refuses a network on a bridge of the hosts, where other tenants and the
// hosts themselves may be, to whoever does not look after the hosts. That goes for
// each change of it, since its subnets say which addresses guests may have there.
func (x *exchange) mayPlugIn(n *api.Network) error {
	if err := x.mayOpenHostPorts(n); err != nil {
		return err
	}
	if n.Bridge == "" {
		return x.mayTake(n)
	}
	return x.looksAfterHosts("bridge", "uses a host network device", "an isolated or nat network without a bridge")
}

// mayGrant refuses a VM that gains a setting which affects other tenants; see fsm.WithoutGrants.
func (x *exchange) mayGrant(before, vm *api.VM) error {
	id := vm.ID
	if before != nil {
		id = before.ID
	} else if id != "" && !x.reverts { // with some tries it leads to any MAC that the cluster may choose
		if err := x.looksAfterHosts("id", "sets the ID of a new VM, and therefore its MAC addresses", "no id"); err != nil {
			return err
		}
	}
	_, grants := fsm.WithoutGrants(x.s.cfg.Cluster.State().Read(), before, vm, id)
	if len(grants) == 0 {
		return nil
	}
	return x.looksAfterHosts(grants[0].Field, grants[0].Does, grants[0].Allowed)
}

// looksAfterHosts asks for the right to change nodes, which nobody has who is bound
// to tenants. What the rules say about the object itself stays the reason that the
// journal tells.
func (x *exchange) looksAfterHosts(field, does, allowed string) error {
	decision, err := x.decide(authz.Update, api.KindNode, "", "")
	if err != nil || decision.Allowed {
		return err
	}
	refusal := api.Errorf(api.CodeForbidden, "%s; this requires the permission to update nodes", does).At(field).Allow("%s", allowed).
		Do("ask an operator to do it in your tenant")
	return &denial{error: refusal, decision: decision, request: x.question(authz.Update, api.KindNode, "", "")}
}
