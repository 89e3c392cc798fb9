package service

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Items stands for the names of the lost items in the result of Safeguard.Loss.
const Items = "{items}"

// RiskCopy is the Type of a copy of a VM's data. A copy can outlast its VM, so its service checks what the reader may see.
const RiskCopy = "copy"

// Safeguard is a protection that an object has in one state. Package risk compares those before and after a change.
type Safeguard struct {
	Type   string // e.g. api.RiskBackups
	Kind   string
	Object *api.Meta
	Part   string // tells the object's protections of one type apart, e.g. the ID of a snapshot
	// Provider is the ID of the policy or other object that gives the protection. A new provider for the same part replaces it.
	Provider string
	// Condition is the code of the condition that reports the same loss; it may be empty.
	Condition string
	// Item is a name for Items. Losses with the same sentence are joined.
	Item string
	// Loss describes the end of the protection, given a state that lacks it. An empty result means that nothing is lost.
	Loss func(after *fsm.View) string
}

// Survey collects the protections in one state.
type Survey struct {
	Reader     Caller // a Loss names no other object that the reader may not see
	Plan       *Plan
	View       *fsm.View
	VMs        []*api.VM       // that the change may affect
	Changed    map[string]bool // the kinds that it writes
	Safeguards []Safeguard
}

// Add records a protection.
func (s *Survey) Add(p Safeguard) { s.Safeguards = append(s.Safeguards, p) }

// VMIn finds a VM in another state, also under another name; nil: it does not exist there.
func VMIn(view *fsm.View, vm *api.VM) *api.VM {
	for found := range fsm.VMs.By(view, "id_of", vm.ID) {
		return found
	}
	return nil
}

// ShortKey names an object in a sentence, with its tenant unless that is the default one.
func ShortKey(object *api.Meta) string {
	if object.Tenant == "" || object.Tenant == api.DefaultTenant {
		return object.Name
	}
	return api.Key(object.Tenant, object.Name)
}
