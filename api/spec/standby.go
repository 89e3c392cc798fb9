package spec

import "github.com/debvisor/debvisor/api"

// standbyBlock is the copy of a VM on another node.
func standbyBlock() block {
	return block{name: "standby", field: "standby", attrs: []attribute{
		{name: "rpo", field: "rpo_ns", shape: duration},
		{name: "max_loss", field: "max_loss_ns", shape: duration},
		{name: "wait", field: "wait_ns", shape: duration},
		{name: "node"}, {name: "pool"},
	}}
}

// spellOutStandby writes out the defaults, which also makes an empty block differ from none.
func spellOutStandby(s *api.StandbyPolicy) *api.StandbyPolicy {
	if s == nil {
		return nil
	}
	out := *s
	out.RPO = s.RPOLimit()
	out.MaxLoss = new(s.LossLimit())
	out.Wait = new(s.WaitTime())
	return &out
}
