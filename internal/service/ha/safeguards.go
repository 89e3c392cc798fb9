package ha

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	fewerVoters(s)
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

// fewerVoters reports a setting or a removal after which the cluster survives fewer failures.
func fewerVoters(s *service.Survey) {
	before := s.Plan.Before
	after := s.Plan.After
	changed := fsm.Settings(after).Voters < fsm.Settings(before).Voters || fsm.Nodes.Len(after) < fsm.Nodes.Len(before)
	if s.View != before || !changed {
		return
	}
	had := spareVoters(before)
	has := spareVoters(after)
	if has >= had {
		return
	}
	text := fmt.Sprintf("the number of voters that may fail without a loss of quorum falls from %d to %d", had, has)
	if has == 0 {
		text += "; no VM fails over without a quorum"
	}
	config := fsm.Settings(before)
	s.Add(service.Safeguard{Type: api.RiskHA, Kind: api.KindConfig, Object: &config.Meta, Part: "voters", Weaker: true,
		Loss: func(*fsm.View) string { return text }})
}

// spareVoters is the number of further failures that a quorum survives, once the leader has chosen its voters.
func spareVoters(view *fsm.View) int {
	voters := min(fsm.Settings(view).Voters, fsm.Nodes.Len(view))
	voters -= 1 - voters%2 // their number is odd
	live := 0
	for node := range fsm.Nodes.All(view) {
		if node.Lease == api.NodeLive {
			live++
		}
	}
	return max(0, min(live, voters)-(voters/2+1))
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
