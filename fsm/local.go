package fsm

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
)

// InstancePower is the body of instance.power.
type InstancePower struct {
	VM       string    `json:"vm"` // the VM's ID
	Gen      uint64    `json:"gen"`
	Node     string    `json:"node"`
	Epoch    uint64    `json:"epoch"`
	Revision uint64    `json:"revision"` // of the VM, as the node knew it then
	Power    string    `json:"power"`    // on or off
	At       time.Time `json:"at"`       // by the node's clock
}

// PowerInstance hands in that somebody started or stopped a VM on the node that owns it
// while nobody led. The cluster wants the same from then on, unless the VM was changed
// since; the instance's reason says which, and so does the journal. Of several such wishes
// the last counts, in whatever order they arrive.
var PowerInstance = transition("instance.power", Instances, func(tx *Tx, in InstancePower) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no such VM").On(api.KindInstance, in.VM)
	}
	what := "started"
	switch in.Power {
	case api.PowerOn:
	case api.PowerOff:
		what = "stopped"
	default:
		return nil, api.Invalid("power", "is %.64q", in.Power).Allow("on, off").On(api.KindInstance, in.VM)
	}
	before := have.Asked
	if before != nil && in.At.Before(before.At) {
		return nil, api.Errorf(api.CodeConflict, "something else was asked of %s since", in.Node).On(api.KindInstance, in.VM)
	}
	i := *have
	i.Asked = &api.Asked{At: in.At}
	i.Reason = fmt.Sprintf("%s on %s at %s, %s", what, in.Node, in.At.UTC().Format(time.RFC3339),
		tx.worded("while nobody led", "while the cluster had no leader"))
	switch {
	case vm.Modified != in.Revision && (before == nil || vm.Modified != before.Revision):
		i.Reason += tx.worded(": the VM was changed elsewhere, and that counts", "; overridden by a change on another node")
	case vm.On() != (in.Power == api.PowerOn):
		after := *vm
		after.Power = in.Power
		i.Asked.Revision = VMs.put(tx, after).Modified
	default:
		i.Asked.Revision = vm.Modified
	}
	return Instances.put(tx, i), nil
}).forAgents()
