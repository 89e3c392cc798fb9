package forward

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func safeguards(s *service.Survey) {
	for _, vm := range s.VMs {
		for f := range fsm.Forwards.By(s.View, "vm_id", vm.ID) {
			if whyNoTarget(s.Reader, s.View, f) != "" {
				continue
			}
			s.Add(service.Safeguard{Type: api.RiskForward, Kind: api.KindForward, Object: &f.Meta, Condition: api.EventForwardFailed,
				Loss: func(after *fsm.View) string {
					text := fmt.Sprintf("forward %s (%s) stops working", keyOf(f), entrance(f))
					if is := fsm.Forwards.Get(after, keyOf(f)); is != nil {
						text += service.ReasonText(whyNoTarget(s.Reader, after, is))
					}
					return text
				}})
		}
	}
}

// whyNoTarget is empty if the forward works whenever its VM runs. It does not name the VM, which the reader may not see.
func whyNoTarget(authority service.Authority, view *fsm.View, f *api.Forward) string {
	vm := fsm.ForwardedVM(view, f)
	if vm == nil {
		return "its VM is deleted; it stays reserved until you delete it"
	}
	targets := fsm.ForwardTargets(view, f, vm)
	switch {
	case service.OwnerOf(authority, view, api.KindForward, f).Check(exposing(vm)) != nil:
		return "its owner may not expose its VM"
	case len(targets) == 0:
		return "its VM has no matching address on a NAT network"
	case nicAt(vm, targets[0]).Link == api.LinkDown:
		return "the link of its VM is down"
	}
	return ""
}
