package fsmtest

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// pause mostly names a running VM.
func (g *Generator) pause() fsm.VMPause {
	for i := range fsm.Instances.All(g.view) {
		if i.State == api.InstanceRunning && !g.chance(5) {
			return fsm.VMPause{VM: i.VM}
		}
	}
	return fsm.VMPause{VM: api.Key(g.tenant(), g.name("vm", 8))}
}
