package fsmtest

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) guardInstance() fsm.Entry {
	i, epoch := g.owned(func(*api.Instance) bool { return true })
	in := fsm.InstanceGuard{VM: i.Name, Gen: i.Gen, Node: i.Owner, Epoch: epoch}
	for vm := range fsm.VMs.By(g.view, "id_of", i.Name) {
		in.VMRevision = g.revision(vm.Modified)
	}
	if node := fsm.Nodes.Get(g.view, i.Owner); node != nil {
		in.NodeRevision = node.Modified
	}
	return fsm.GuardInstance.Entry(in)
}
