package service

import (
	"iter"
	"strings"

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
	// Condition is the code of the condition that reports the same loss; it may be empty.
	Condition string
	// Weaker is set if only a part of the protection is lost.
	Weaker bool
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
	Outcome    *fsm.View       // the later state, once the plan's task has run
	VMs        []*api.VM       // that the change may affect
	Changed    map[string]bool // the kinds that it writes
	Safeguards []Safeguard
}

// Add records a protection.
func (s *Survey) Add(p Safeguard) { s.Safeguards = append(s.Safeguards, p) }

// Weaken records that a protection continues, but gives less. Each text names what falls, with both values.
func (s *Survey) Weaken(protection, kind string, object *api.Meta, texts ...string) {
	if len(texts) == 0 {
		return
	}
	text := kind + " " + ShortKey(object) + ": " + strings.Join(texts, "; ")
	s.Add(Safeguard{Type: protection, Kind: kind, Object: object, Part: "strength", Weaker: true,
		Loss: func(*fsm.View) string { return text }})
}

// RemainingVMs yields the VMs as they are before and after the plan, for Weaken. It yields nothing in the later state.
func (s *Survey) RemainingVMs() iter.Seq2[*api.VM, *api.VM] {
	return func(yield func(was, is *api.VM) bool) {
		if s.View != s.Plan.Before {
			return
		}
		for _, was := range s.VMs {
			if is := VMIn(s.Plan.After, was); is != nil && !yield(was, is) {
				return
			}
		}
	}
}

// Edited is RemainingVMs for the objects of another kind that the plan changes.
func Edited[T any](s *Survey, table interface {
	Kind() string
	Get(fsm.Reader, string) *T
}) iter.Seq2[*T, *T] {
	return func(yield func(was, is *T) bool) {
		for _, change := range s.Plan.Changes {
			if s.View != s.Plan.Before || change.Kind != table.Kind() {
				continue
			}
			was := table.Get(s.Plan.Before, change.Key)
			is := table.Get(s.Plan.After, change.Key)
			if was != nil && is != nil && !yield(was, is) {
				return
			}
		}
	}
}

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
