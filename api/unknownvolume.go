package api

import (
	"slices"
	"time"
)

// UnknownVolumesMax is how many unknown volumes a node reports for one pool. The others appear as these are adopted or discarded.
const UnknownVolumesMax = 200

// VolumeRecord is a node's own note about a volume in its pools. It survives a restore of the cluster.
type VolumeRecord struct {
	Tenant     string    `json:"tenant"`
	Name       string    `json:"name"`
	Pool       string    `json:"pool"`
	VMID       string    `json:"vm_id,omitzero"`
	VM         string    `json:"vm,omitzero"`
	Disk       string    `json:"disk,omitzero"`
	Unreliable bool      `json:"unreliable,omitzero"` // it was a standby or was still being filled, so it may be incomplete
	Time       time.Time `json:"time"`                // when the cluster last changed or placed it
}

// UnknownVolume is a volume in a pool that the cluster's state lacks, expects elsewhere, or wrongly has in the trash.
type UnknownVolume struct {
	ID        string       `json:"id"`
	Node      string       `json:"node"`
	Pool      string       `json:"pool"`
	Format    string       `json:"format,omitzero"`
	SizeBytes int64        `json:"size_bytes,omitzero"`
	UsedBytes int64        `json:"used_bytes,omitzero"`
	Damaged   bool         `json:"damaged,omitzero"`
	WrittenAt time.Time    `json:"written_at,omitzero"` // last change of its file, or else of its record
	Record    VolumeRecord `json:"record,omitzero"`     // omitted: its node has none
}

// PoolScan lists the unknown volumes that one node has found in one pool. Its name is POOL.NODE.
type PoolScan struct {
	Meta
	Volumes []UnknownVolume `json:"volumes"`
}

// Validate implements Object.
func (s *PoolScan) Validate() error {
	var p problems
	if len(s.Volumes) > UnknownVolumesMax {
		_ = p.add("volumes", "has %d", len(s.Volumes)).Allow("at most %d", UnknownVolumesMax)
	}
	for _, v := range s.Volumes {
		if !IsUUID(v.ID) {
			_ = p.add("id", "is %.64q", v.ID).Allow("a UUID")
		}
		checkFormat(&p, "format", v.Format, true)
		for _, text := range []string{v.Record.Tenant, v.Record.Name, v.Record.Pool, v.Record.VMID, v.Record.VM, v.Record.Disk} {
			checkText(&p, "record", text, TextLengthMax)
		}
	}
	return p.err()
}

// VMRecord is a node's own note about a VM and its disks. It enters the state only if a restore or a recovery of the cluster has
// undone it. Its name is the ID of the VM.
type VMRecord struct {
	Meta
	Time       time.Time         `json:"time"` // when the cluster last changed the VM or its volumes
	Definition BackupDefinition  `json:"definition"`
	Pools      []Pool            `json:"pools,omitzero"`
	Nodes      map[string]string `json:"nodes,omitzero"`   // node of each volume, by its ID
	Owner      string            `json:"owner,omitzero"`   // node that last had the VM
	Settled    bool              `json:"settled,omitzero"` // it agrees with the state, or was adopted or declined; only its time is kept

	Inferred bool `json:"inferred,omitzero"` // its node ran release 1.0.0, which noted only the IDs of the volumes

	Foreign  bool `json:"foreign,omitzero" since:"5"`  // another cluster has left it in a shared pool, and may still run the VM
	Redacted bool `json:"redacted,omitzero" since:"5"` // it lacks settings that may contain credentials
}

// Redact removes the settings that may contain credentials.
func (r *VMRecord) Redact() {
	vm := &r.Definition.VM
	r.Redacted = vm.CloudInit != nil || vm.Boot != nil || len(vm.OVFProperties) > 0 || vm.SMBIOS != SMBIOS{}
	copyPrivate(vm, &VM{})
}

// Unredacted is the VM with the removed settings as another definition has them.
func (r *VMRecord) Unredacted(from *VM) VM {
	vm := r.Definition.VM
	copyPrivate(&vm, from)
	return vm
}

func copyPrivate(to, from *VM) {
	to.CloudInit = from.CloudInit
	to.Boot = from.Boot
	to.OVFProperties = from.OVFProperties
	to.SMBIOS = from.SMBIOS
}

// Validate implements Object.
func (r *VMRecord) Validate() error {
	if r.Settled {
		return nil
	}
	var p problems
	vm := &r.Definition.VM
	p.addErr(CheckName("tenant", vm.Tenant))
	p.addErr(CheckName("vm", vm.Name))
	if !IsUUID(r.Name) || r.Name != vm.ID || len(vm.Disks) != len(r.Definition.Volumes) {
		_ = p.add("definition", "needs the ID of the VM, and one volume for each disk")
	}
	seen := map[string]bool{}
	for _, v := range r.Definition.Volumes {
		if !IsUUID(v.ID) || seen[v.ID] || v.Tenant != vm.Tenant {
			_ = p.add("volumes", "each needs its own ID, and the tenant of the VM")
		}
		seen[v.ID] = true
		p.addErr(CheckName("nodes", r.Nodes[v.ID]))
	}
	return p.err()
}

// Rewind records that a restore or a recovery of the cluster has undone all changes between Since and its own creation.
type Rewind struct {
	Meta
	Since time.Time `json:"since"` // last change of a VM, volume or snapshot that the state still has

	SearchPools bool     `json:"search_pools,omitzero" since:"5"` // the hosts may be lost, so the records in shared pools must be read
	Searched    []string `json:"searched,omitzero" since:"5"`     // IDs of the pools whose records were read or given up

	Unreadable map[string]string `json:"unreadable,omitzero" since:"5"` // why a search keeps failing, by the ID of the pool
}

// Validate implements Object.
func (r *Rewind) Validate() error { return nil }

// restoreHostsMax leaves room for the nodes that have joined after a backup.
const restoreHostsMax = 4 * NodesMax

// RestoreWait holds back the VMs of a restored cluster until its former hosts have reported their disks.
type RestoreWait struct {
	Meta
	Index      uint64   `json:"index"`            // of the restore
	Awaited    []string `json:"awaited,omitzero"` // hosts that have yet to report
	Reported   []string `json:"reported,omitzero"`
	Renamed    []string `json:"renamed,omitzero"`    // former names of hosts that have reported
	Signed     []string `json:"signed,omitzero"`     // domains that a host knew as signed
	Unrecorded bool     `json:"unrecorded,omitzero"` // a host may lack records, so an administrator has to confirm
	Confirmed  bool     `json:"confirmed,omitzero"`
}

// Validate implements Object.
func (w *RestoreWait) Validate() error {
	var p problems
	hosts := slices.Concat(w.Awaited, w.Reported, w.Renamed)
	if len(hosts) > restoreHostsMax {
		_ = p.add("hosts", "has %d", len(hosts)).Allow("at most %d", restoreHostsMax)
	}
	for _, name := range hosts {
		p.addErr(CheckName("hosts", name))
	}
	return p.err()
}

// AdoptDisksArgs is the body of a request to give a VM the disks that it had before the cluster was restored.
type AdoptDisksArgs struct {
	Name         string `json:"name,omitzero"`          // new name for a VM that is brought back; default: its former name
	KeepRestored bool   `json:"keep_restored,omitzero"` // keep the VM as the restored state has it; its newer volumes stay unknown

	FormerHostsOff bool `json:"former_hosts_off,omitzero"` // for a VM of another cluster: all hosts of that cluster are off permanently

	Disk          string `json:"disk,omitzero"`           // instead, merge the writes to this disk that were redirected outside debvisor
	DiscardWrites bool   `json:"discard_writes,omitzero"` // with disk: give those writes up
}

// UnknownVolumeArgs is the body of a request to adopt or discard an unknown volume.
type UnknownVolumeArgs struct {
	Node string `json:"node,omitzero"` // required if several nodes have a volume with this ID
	Pool string `json:"pool,omitzero"` // required if several pools have a volume with this ID
	Name string `json:"name,omitzero"` // name for the volume; default: its former name
}
