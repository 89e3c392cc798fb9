package standby

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	for was, is := range s.RemainingVMs() {
		if was.Standby != nil && is.Standby != nil {
			s.Weaken(api.RiskStandby, api.KindVM, &was.Meta, weakenings(was.Standby, is.Standby)...)
		}
	}
	for _, vm := range s.VMs {
		standby := fsm.LocalStandbys.Get(s.View, vm.ID)
		if vm.Standby == nil || standby == nil {
			continue
		}
		text := "vm " + service.ShortKey(&vm.Meta) + " loses its standby" + service.OnNode(standby.Node)
		guard := service.Safeguard{Type: api.RiskStandby, Kind: api.KindVM, Object: &vm.Meta, Condition: api.EventStandbyFailing,
			Loss: func(after *fsm.View) string {
				if is := service.VMIn(after, vm); is != nil && is.Standby != nil {
					return text + ", and cannot fail over until a reachable node has a complete copy"
				}
				return text
			}}
		s.Add(guard)
		if fsm.Nodes.Get(s.View, standby.Node) != nil {
			guard.Part = "node"
			s.Add(guard)
		}
	}
}

func weakenings(was, is *api.StandbyPolicy) (texts []string) {
	if is.RPOLimit() > was.RPOLimit() {
		texts = append(texts, strength.Change("the RPO of its standby", was.RPOLimit(), is.RPOLimit()))
	}
	if is.WaitTime() > was.WaitTime() {
		texts = append(texts, strength.Change("the wait before its failover", was.WaitTime(), is.WaitTime()))
	}
	followsRPO := was.MaxLoss == nil && is.MaxLoss == nil
	if is.LossLimit() > was.LossLimit() && !followsRPO {
		texts = append(texts, strength.Change("the loss that an automatic failover accepts", was.LossLimit(), is.LossLimit()))
	}
	return texts
}
