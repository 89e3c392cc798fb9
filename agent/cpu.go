package agent

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// setHardwareVersion adds the defaults of the instance's hardware version to a spec.
func (a *Agent) setHardwareVersion(spec *plugins.DomainSpec, s *sight) {
	spec.HardwareVersion = s.row.HardwareVersion
	if s.row.HardwareVersion < api.HardwareVersionNew {
		return
	}
	spec.OneSocket = true
	if s.vm.CPUModel == "" && slices.Contains(api.CPULevels(), spec.CPU.Model) {
		spec.CPU.Require = api.SharedCPUFeatures(slices.Collect(fsm.Nodes.All(s.view)), a.config.Name)
	}
}
