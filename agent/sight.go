package agent

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// sight is one VM as it is at one look: the rows and the domain.
type sight struct {
	id     string
	view   *fsm.View
	row    *api.Instance
	vm     *api.VM
	domain plugins.Domain
	here   bool // there is a domain
	guest  *guest
	ask    *ask // what was asked here while nobody led, and vm says already; nil: nothing
	newer  bool // the rows are made up from the domain; see newerGuest

	secrets map[string]uint64 // version of each that the seed was made with
	loads   string            // the task that starts the guest from its memory; empty: it boots
}

func (s *sight) executing() bool { return s.here && executing(s.domain) }

// look reads the rows and the last listing. err says that the hypervisor
// cannot be reached.
func (a *Agent) look(id string) (*sight, error) {
	s := &sight{id: id, view: a.view()}
	s.row = fsm.Instances.Get(s.view, id)
	s.vm, s.ask = a.asked(s.row, vmByID(s.view, id))
	var err error
	s.domain, s.here, err = a.domains.find(id)
	s.vm = s.runnable(s.view, s.vm)
	return s, err
}

func vmByID(view *fsm.View, id string) *api.VM {
	for vm := range fsm.VMs.By(view, "id_of", id) {
		return vm
	}
	return nil
}

// still reports whether the rows that s was made from say the same now.
func (a *Agent) still(s *sight) bool {
	if s.newer {
		now, _ := a.asks.find(s.id)
		return !a.isSynced() && now.At.Equal(s.ask.At)
	}
	view := a.view()
	row, vm := fsm.Instances.Get(view, s.id), vmByID(view, s.id)
	if row == nil || row.Gen != s.row.Gen || row.Owner != s.row.Owner {
		return false
	}
	if vm == nil || s.vm == nil {
		return vm == s.vm
	}
	vm, _ = a.asked(row, vm)
	vm = s.runnable(view, vm)
	return vm.Modified == s.vm.Modified && vm.On() == s.vm.On()
}
