package fsm

import (
	"encoding/json"

	"github.com/debvisor/debvisor/api"
)

// BalanceMove is the body of instance.balance.
type BalanceMove struct {
	VM     string          `json:"vm"`  // the VM's ID
	Gen    uint64          `json:"gen"` // of the instance that was measured
	Task   string          `json:"task"`
	Args   api.MigrateArgs `json:"args"`
	Reason string          `json:"reason"`
}

// BalanceInstance submits a migration for automatic balancing. The instance records it, so that later leaders also
// leave the VM alone for a while.
var BalanceInstance = transition("instance.balance", Instances, balanceInstance).from(versionAutomaticBalancing)

func balanceInstance(tx *Tx, in BalanceMove) (*api.Instance, *api.Error) {
	have := Instances.Get(tx, in.VM)
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm == nil || have == nil || have.Owner == "" || have.Gen != in.Gen {
		return nil, api.Errorf(api.CodeConflict, "is no longer where it was measured").On(api.KindInstance, in.VM)
	}
	args, _ := json.Marshal(in.Args) // plain values
	key := api.Key(vm.Tenant, vm.Name)
	task := TaskSubmit{Name: in.Task, Verb: api.TaskMigrate, Kind: api.KindVM, Object: key, Args: args}
	if _, err := submitTask(tx, task); err != nil {
		return nil, err
	}
	i := *Instances.Get(tx, in.VM)
	i.Balanced = &api.AutomaticMove{At: tx.Time, From: i.Owner, To: in.Args.Node, Task: in.Task,
		Reason: api.CleanText(in.Reason, api.TextLengthMax)}
	return Instances.put(tx, i), nil
}
