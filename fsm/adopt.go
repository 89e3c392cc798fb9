package fsm

import (
	"encoding/json"

	"github.com/debvisor/debvisor/api"
)

// restartAdopted is what gives an adopted guest what a VM has.
const restartAdopted = "restart it once, so that it has what a VM has: debvisor vm restart %s"

// checkAdoptedMemory refuses to keep the memory of a guest that runs in the machine
// of somebody else's definition.
func checkAdoptedMemory(tx *Tx, vm *api.VM) *api.Error {
	if i := Instances.Get(tx, vm.ID); i == nil || !i.Adopting && !i.AsAdopted {
		return nil
	}
	return api.Errorf(api.CodeConflict, "the guest was adopted and runs as others started it: its memory would go on only in the machine that they defined").
		On(api.KindVM, api.Key(vm.Tenant, vm.Name)).At("memory").Do(restartAdopted+"; or leave memory out", vm.Name)
}

func adoptArgs(t *api.Task) (api.AdoptArgs, *api.Error) {
	var args api.AdoptArgs
	if err := json.Unmarshal(t.Args, &args); err != nil {
		return args, api.Invalid("args", "are not understood").Allow(`{"node": NAME, "domain": NAME, "tenant": NAME}`)
	}
	if err := args.Validate(); err != nil {
		return args, api.AsError(err)
	}
	return args, nil
}

// checkAdopt is the rule of vm.adopt; what the domain is, only its node knows.
func checkAdopt(tx *Tx, t *api.Task) *api.Error {
	args, err := adoptArgs(t)
	if err != nil {
		return err
	}
	if args.Node != t.Object {
		return api.Invalid("args", "name node %q", args.Node).Allow("%s", t.Object)
	}
	if n := Nodes.Get(tx, args.Node); n.Witness {
		return api.Errorf(api.CodeConflict, "is a witness and runs no guests")
	}
	if err := wantTenant(tx, args.Tenant); err != nil {
		return err
	}
	if key := api.Key(args.Tenant, args.Name); args.Name != "" && VMs.Get(tx, key) != nil {
		return api.Errorf(api.CodeConflict, "exists already").On(api.KindVM, key).Do("choose another name")
	}
	t.Tenant = args.Tenant
	return nil
}

// VMAdopt is the body of vm.adopt: what a node found of a domain that others
// made.
type VMAdopt struct {
	Task    string              `json:"task"`
	Node    string              `json:"node"`
	Epoch   uint64              `json:"epoch"`
	Attempt int                 `json:"attempt"`
	VM      api.VM              `json:"vm"` // with the domain's ID; its disks name the volumes
	Volumes []api.AdoptedVolume `json:"volumes,omitzero"`

	Hardware *api.GuestHardware `json:"hardware,omitzero" since:"4"` // of the domain
}

// AdoptVM makes a domain a VM with its volumes and its instance on its node, and
// ends the task: all in one entry, so that the domain is nobody's until then,
// and from then on that node's to take over.
var AdoptVM = transition("vm.adopt", VMs, adoptVM).forAgents()

func adoptVM(tx *Tx, in VMAdopt) (*api.VM, *api.Error) {
	t, err := taskOf(tx, TaskReport{Name: in.Task, Node: in.Node, Epoch: in.Epoch, Attempt: in.Attempt})
	if err != nil {
		return nil, err
	}
	if node, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	} else if node.Witness { // since the task was submitted
		return nil, api.Errorf(api.CodeConflict, "is a witness and runs no guests").On(api.KindNode, in.Node)
	}
	if t.Verb != api.TaskAdopt || t.Cancel {
		return nil, api.Errorf(api.CodeConflict, "adopts nothing, or was cancelled").On(api.KindTask, in.Task)
	}
	args, err := adoptArgs(t)
	if err != nil {
		return nil, err.On(api.KindTask, in.Task)
	}
	if in.VM.Tenant != args.Tenant || args.Name != "" && in.VM.Name != args.Name || in.VM.ID == "" || in.VM.Modified != 0 {
		return nil, api.Invalid("vm", "is not what task %s asks for", in.Task).On(api.KindVM, api.Key(in.VM.Tenant, in.VM.Name))
	}
	for i := range in.Volumes {
		if err := adoptVolume(tx, &in, &in.Volumes[i]); err != nil {
			return nil, err
		}
	}
	if n := Nodes.Get(tx, in.Node); !NodeRuns(tx, n, &in.VM) {
		in.VM.Hypervisor = n.Hypervisor.Type()
	}
	if _, err := VMs.applyPut(tx, in.VM); err != nil {
		return nil, err
	}
	vm := VMs.Get(tx, api.Key(in.VM.Tenant, in.VM.Name))
	decision := api.Decision{Node: in.Node, At: tx.Time,
		Summary: tx.worded("it was there already, and was adopted", "adopted in place")}
	Instances.put(tx, api.Instance{
		Meta: api.Meta{Name: vm.ID, ID: vm.ID}, VM: api.Key(vm.Tenant, vm.Name), Gen: tx.Index,
		Owner: in.Node, OwnerEpoch: in.Epoch, Decision: &decision, AssignedAt: tx.Time, State: api.InstanceAssigned, Adopting: true,
	})
	if err := importHardware(tx, vm, &ImportSource{Hardware: in.Hardware, MACs: macsOf(vm)}); err != nil {
		return nil, err
	}
	endTask(tx, t, api.TaskDone)
	Tasks.put(tx, *t)
	return vm, checkQuotas(tx)
}

// adoptVolume makes a file that the node has linked into a pool a volume of its
// own: it stays when the VM is deleted.
func adoptVolume(tx *Tx, in *VMAdopt, v *api.AdoptedVolume) *api.Error {
	pool := Pools.Get(tx, v.Pool)
	if pool == nil || !pool.On(in.Node) {
		return missing("volumes", api.KindPool, v.Pool).On(api.KindTask, in.Task)
	}
	_, err := Volumes.applyPut(tx, api.Volume{Meta: api.Meta{ID: v.ID, Name: v.Name, Tenant: in.VM.Tenant}, Pool: v.Pool, SizeBytes: v.SizeBytes, Format: v.Format})
	if err != nil {
		return err
	}
	Replicas.put(tx, api.Replica{Meta: api.Meta{Name: api.ReplicaName(v.ID, in.Node)}, Kind: api.KindVolume, Of: api.Key(in.VM.Tenant, v.Name), OfID: v.ID,
		Node: in.Node, Pool: v.Pool, State: api.ReplicaReady, SizeBytes: v.SizeBytes, UsedBytes: max(0, v.UsedBytes)})
	return nil
}
