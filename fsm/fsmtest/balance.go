package fsmtest

import (
	"fmt"

	"github.com/debvisor/debvisor/fsm"
)

// balanceInstance prefers a VM that can migrate.
func (g *Generator) balanceInstance() fsm.Entry {
	in := fsm.BalanceMove{Task: fmt.Sprint("balance-", g.serial), Reason: g.text()}
	for vm := range fsm.VMs.All(g.view) {
		i := fsm.Instances.Get(g.view, vm.ID)
		if i != nil && i.Owner != "" && len(fsm.MigrationObstacles(g.view, vm)) == 0 {
			in.VM = vm.ID
			in.Gen = g.revision(i.Gen)
		}
	}
	in.Args.Node = pick(g, "", g.node())
	return fsm.BalanceInstance.Entry(in)
}
