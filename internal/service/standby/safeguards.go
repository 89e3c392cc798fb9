package standby

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	for was, is := range s.RemainingVMs() {
		if was.Standby != nil && is.Standby != nil && is.Standby.RPOLimit() > was.Standby.RPOLimit() {
			s.Weaken(api.RiskStandby, api.KindVM, &was.Meta,
				strength.Change("the RPO of its standby", was.Standby.RPOLimit(), is.Standby.RPOLimit()))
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
