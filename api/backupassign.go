package api

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Limits of the unassigned backups that a store reports.
const (
	UnassignedGroupsMax = 256 // the others appear as these are assigned
	UnassignedVMsMax    = 8   // names in one group
)

// UnassignedBackups are the backups in a store that belong to no tenant of this cluster. Only cluster administrators see them.
type UnassignedBackups struct {
	Groups []UnassignedGroup `json:"groups"`
}

// UnassignedGroup describes the unassigned backups of one former tenant.
type UnassignedGroup struct {
	Tenant   string    `json:"tenant"`             // name of the former tenant
	TenantID string    `json:"tenant_id,omitzero"` // omitted: release 1.3.0 or an earlier one wrote the backups
	Backups  int       `json:"backups"`
	VMCount  int       `json:"vm_count"`
	VMs      []string  `json:"vms"` // the first names
	Oldest   time.Time `json:"oldest"`
	Newest   time.Time `json:"newest"`
}

// VMText lists the names, and counts those that are omitted.
func (g *UnassignedGroup) VMText() string {
	text := strings.Join(g.VMs, ", ")
	if more := g.VMCount - len(g.VMs); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// Validate checks the report of a node.
func (u *UnassignedBackups) Validate() error {
	var p problems
	if len(u.Groups) > UnassignedGroupsMax {
		_ = p.add("groups", "has %d entries", len(u.Groups)).Allow("at most %d", UnassignedGroupsMax)
		return p.err()
	}
	for _, g := range u.Groups {
		p.addErr(CheckName("tenant", g.Tenant))
		if g.TenantID != "" && !IsUUID(g.TenantID) {
			_ = p.add("tenant_id", "is not a UUID")
		}
		if len(g.VMs) > UnassignedVMsMax || slices.ContainsFunc(g.VMs, func(name string) bool { return CheckName("vms", name) != nil }) {
			_ = p.add("vms", "is not a list of up to %d names", UnassignedVMsMax)
		}
	}
	return p.err()
}

// AssignBackupsArgs select unassigned backups in a store, and name their new tenant.
type AssignBackupsArgs struct {
	All    bool   `json:"all,omitzero"`     // give each backup to the tenant with the name of its former one; instead of from
	From   string `json:"from,omitzero"`    // name of the former tenant
	FromID string `json:"from_id,omitzero"` // only the backups of the former tenant with this ID
	VM     string `json:"vm,omitzero"`      // only the backups of VMs with this name
	To     string `json:"to,omitzero"`      // existing tenant; default: the one with the former name, which is created if necessary
}

// Validate checks the arguments on their own.
func (a *AssignBackupsArgs) Validate() error {
	var p problems
	if a.All {
		if *a != (AssignBackupsArgs{All: true}) {
			_ = p.add("all", "cannot be combined with from, from_id, vm or to")
		}
		return p.err()
	}
	if a.From == "" {
		return Invalid("from", "is missing").Allow("the name of a former tenant, or set all")
	}
	for _, name := range [][2]string{{"from", a.From}, {"vm", a.VM}, {"to", a.To}} {
		if name[1] != "" {
			p.addErr(CheckName(name[0], name[1]))
		}
	}
	if a.FromID != "" && !IsUUID(a.FromID) {
		_ = p.add("from_id", "is not a UUID")
	}
	return p.err()
}

// Selects reports whether the arguments apply to the backups of a former tenant.
func (a *AssignBackupsArgs) Selects(tenant, id string) bool {
	return a.All || a.From == tenant && (a.FromID == "" || a.FromID == id)
}
