package ha

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	for _, vm := range s.VMs {
		if whyUnprotected(s.View, vm) != "" {
			continue
		}
		s.Add(service.Safeguard{Type: api.RiskHA, Kind: api.KindVM, Object: &vm.Meta, Condition: api.EventHANotReady,
			Loss: func(after *fsm.View) string {
				text := "vm " + service.ShortKey(&vm.Meta) + " loses HA"
				if is := service.VMIn(after, vm); is != nil {
					text += ", and " + whyUnprotected(after, is)
				}
				return text
			}})
	}
}

// whyUnprotected continues a sentence about the VM; empty: its settings let it fail over.
func whyUnprotected(view *fsm.View, vm *api.VM) string {
	if mode(vm) == api.HANone {
		return "stays down if its node fails"
	}
	if fsm.FailoverOff(view) != "" && fsm.ActiveClusterShutdown(view) == nil { // a VM that is shut down needs no failover
		return "cannot fail over while failover is disabled"
	}
	if all := obstacles(view, vm); len(all) > 0 {
		return all[0].Text
	}
	return ""
}
