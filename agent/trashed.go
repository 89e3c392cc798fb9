package agent

import (
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// keptForTrash reports whether the domain of a deleted VM holds TPM state, UEFI variables or snapshot memory that
// a restore from the trash needs.
func (a *Agent) keptForTrash(s *sight) bool {
	for item := range fsm.Trash.By(s.view, "of_id", s.id) {
		if item.VM != nil && (item.Node == a.config.Name || s.domain.Stores) {
			return true
		}
	}
	standby := fsm.Standbys.Get(s.view, s.id) // a failback brings its snapshots back
	return standby != nil && len(standby.Snapshots) > 0 && s.domain.Stores
}

func inTrash(view *fsm.View, id string) bool {
	for range fsm.Trash.By(view, "of_id", id) {
		return true
	}
	return false
}

// addPurged looks at the domain of a VM that has left the trash.
func (a *Agent) addPurged(c *api.Change) {
	var item api.TrashItem
	if len(c.After) == 0 && json.Unmarshal(c.Before, &item) == nil && item.VM != nil {
		a.addInstance(item.OfID)
	}
}

// domainName is the name of a VM's domain. A renamed or deleted VM keeps its domain's name while its guest runs,
// so the VM that has that name now gets its ID appended.
func (a *Agent) domainName(view *fsm.View, vm *api.VM) string {
	name := vm.Tenant + "." + vm.Name
	for i := range fsm.Instances.By(view, "former_vm", api.Key(vm.Tenant, vm.Name)) { // on any node: either guest may migrate
		if i.Name != vm.ID {
			return name + "~" + vm.ID
		}
	}
	if a.domains.usedByOther(name, vm.ID) {
		return name + "~" + vm.ID
	}
	return name
}
