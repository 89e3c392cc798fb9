package cost

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
)

// Types of findings.
const (
	Oversized   = "oversized"
	Undersized  = "undersized"
	Idle        = "idle"
	Stopped     = "stopped"
	Unattached  = "unattached"
	OldSnapshot = "old-snapshot"
)

// The actions of findings about volumes and snapshots.
const (
	Delete      = "delete permanently"
	MoveToTrash = "move to the trash"
)

// DismissedLabel hides the findings of a VM with its snapshots, or of a volume, until a day in UTC such as 2027-01-31.
const DismissedLabel = "cost-dismissed-until"

// Finding is a recommended change of one object.
type Finding struct {
	ID       string `json:"id"`   // TYPE/TENANT/NAME
	Type     string `json:"type"` // oversized, undersized, idle, stopped, unattached or old-snapshot
	Kind     string `json:"kind"` // vm, volume or snapshot
	Tenant   string `json:"tenant"`
	Name     string `json:"name"`
	Revision uint64 `json:"revision"` // of the object
	Evidence string `json:"evidence"`
	Action   string `json:"action"`
	Currency string `json:"currency,omitzero"`
	Saving   string `json:"saving,omitzero"` // in 720 hours; negative: the cost rises; absent: no prices, or the caller may not see them

	CoveragePercent int    `json:"coverage_percent,omitzero"` // of the last 35 days with metrics; absent: the evidence needs none
	ManagedBy       string `json:"managed_by,omitzero"`       // the set of HCL files that declares the object

	// The recommended settings of a VM. Those that are absent stay as they are.
	CPUs        int    `json:"cpus,omitzero"`
	MemoryBytes int64  `json:"memory_bytes,omitzero"`
	Power       string `json:"power,omitzero"`
}

// Edit gives a VM the recommended settings.
func (f *Finding) Edit(vm *api.VM) {
	vm.CPUs, vm.MemoryBytes, vm.Power = cmp.Or(f.CPUs, vm.CPUs), cmp.Or(f.MemoryBytes, vm.MemoryBytes), cmp.Or(f.Power, vm.Power)
}
