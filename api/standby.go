package api

import (
	"slices"
	"time"
)

// WaitingVMsMax is how many waiting VMs the record of a failover lists.
const WaitingVMsMax = 2 * PlanVMsMax

// WaitingVM is a VM that a failover has not started.
type WaitingVM struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Reason string `json:"reason"`
	Backup string `json:"backup,omitzero"` // key of the backup that it will start from
	Usual  string `json:"usual,omitzero"`  // during a retry from another point: key of the backup to wait with if that fails

	Pending    bool `json:"pending,omitzero"`     // it starts automatically once its volumes are written
	LeftBehind bool `json:"left_behind,omitzero"` // it last ran in this region, and returns with the plan
	Uncertain  bool `json:"uncertain,omitzero"`   // another region may have started it since
}

// Tenure is what the owner of a plan has done since a failover gave it the plan. It lets the former owner tell a VM that was
// deleted from one that never arrived.
type Tenure struct {
	From    string   `json:"from"`              // cluster ID of the former owner
	Mode    string   `json:"mode"`              // of that failover
	Arrived []string `json:"arrived,omitzero"`  // IDs of the VMs that were created
	GivenUp []string `json:"given_up,omitzero"` // IDs of waiting VMs that a user has removed from the plan
}

// WaitingFor finds a waiting VM by its ID; nil: it does not wait.
func (r *Replication) WaitingFor(vmID string) *WaitingVM {
	if i := slices.IndexFunc(r.Waiting, func(w WaitingVM) bool { return w.ID == vmID }); i >= 0 {
		return &r.Waiting[i]
	}
	return nil
}

// Active reports whether this region owns the plan, and the failover that brought it has created the VMs.
func (r *Replication) Active() bool {
	return r.Role == RoleOwner && r.Ownership.Arrived == r.Ownership.Term
}

// HoldsVMs reports whether this region has the plan's VMs, and has not begun to replace them with standbys.
func (r *Replication) HoldsVMs() bool { return len(r.VMs) > 0 && !r.Unsaved }

// StandbyUpdate prepares a standby for another backup. The standby's volumes keep their content until it is complete.
type StandbyUpdate struct {
	Backup  string            `json:"backup"` // key
	Node    string            `json:"node"`
	Attempt uint64            `json:"attempt"`          // index at which the node was asked
	Rebuild bool              `json:"rebuild,omitzero"` // the standby's volumes are unusable, and are all replaced
	Volumes map[string]string `json:"volumes,omitzero"` // names of new volumes, by disk; the other disks are updated in place
	Fetched bool              `json:"fetched,omitzero"` // the node has read the changes of those other disks
	Error   string            `json:"error,omitzero"`   // why it could not
}

// AddedDisk is a disk that is newer than the backup which its standby holds.
type AddedDisk struct {
	Disk Disk      `json:"disk"`
	Time time.Time `json:"time"` // instant that its volume shows

	Serial  string `json:"serial,omitzero" since:"4"`  // serial number that the cluster gave to it
	Address string `json:"address,omitzero" since:"4"` // device address that it last had
}

// ReservedNames lists the VMs and volumes that cannot be declared in this region, because a recovery plan holds their names.
type ReservedNames struct {
	VMs     []string `json:"vms"`
	Volumes []string `json:"volumes"`

	Clashes []NameClash `json:"clashes,omitzero"` // names that the plan needs but does not hold
}

// NameClash is a VM or volume of a recovery plan whose name, or whose VM's name, an unrelated object has in this region.
type NameClash struct {
	Kind      string `json:"kind"`
	Name      string `json:"name"`
	ManagedBy string `json:"managed_by,omitzero"` // set of HCL files that declares the plan's VM
}
