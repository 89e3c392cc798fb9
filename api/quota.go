package api

import (
	"cmp"
	"fmt"
	"slices"
)

// TenantDepthMax is how deep tenants may lie in one another.
const TenantDepthMax = 8

// Quota limits the total resources of a tenant and its descendants. An omitted field means no limit; 0 allows none.
type Quota struct {
	VMs  *int64 `json:"vms,omitzero"`
	CPUs *int64 `json:"cpus,omitzero"` // virtual CPUs of all VMs, whether they run or not
	// memory of all VMs, running or not; a VM that grows by ballooning counts with memory_max_bytes
	MemoryBytes *int64 `json:"memory_bytes,omitzero"`
	DiskBytes   *int64 `json:"disk_bytes,omitzero"` // of all volumes, images, snapshots and the trash; each volume must then have a size
	Volumes     *int64 `json:"volumes,omitzero"`
	Snapshots   *int64 `json:"snapshots,omitzero"`
	Keys        *int64 `json:"keys,omitzero"`      // API keys that are limited to this tenant
	Addresses   *int64 `json:"addresses,omitzero"` // IP addresses of all VMs, running or not, and floating addresses

	DNSRecords *int64 `json:"dns_records,omitzero" since:"3"` // values of all stored DNS record sets
	// job runs in a day, from 00:00 UTC; a run counts once for each attempt on each VM or node
	JobRunsPerDay *int64 `json:"job_runs_per_day,omitzero" since:"3"`

	Backups *int64 `json:"backups,omitzero" since:"6"` // backups and their copies in all stores, also of deleted VMs
	// data of those backups, each counted in full, before deduplication and compression; a running backup counts with its disks' size
	BackupDataBytes *int64 `json:"backup_data_bytes,omitzero" since:"6"`

	Pools []PoolQuota `json:"pools,omitzero" since:"7" hcl:"pool"` // limits of the disk space in single pools
}

// PoolQuota limits the volumes, snapshots and trash of a tenant in one pool. Images count in the pool local.
type PoolQuota struct {
	Name      string `json:"name" hcl:"label" refers:"pool"`
	DiskBytes int64  `json:"disk_bytes"`
}

// SpaceUsage is what counts against a disk quota.
type SpaceUsage struct {
	VolumeBytes   int64 `json:"volume_bytes"`   // the sizes of the volumes
	ImageBytes    int64 `json:"image_bytes"`    // the files of the images
	SnapshotBytes int64 `json:"snapshot_bytes"` // the data that each snapshot holds, and its memory
	TrashBytes    int64 `json:"trash_bytes"`    // deleted volumes and their snapshots
}

// Total is the sum of the parts.
func (d SpaceUsage) Total() int64 {
	return d.VolumeBytes + d.ImageBytes + d.SnapshotBytes + d.TrashBytes
}

// Add adds other to d, by times.
func (d *SpaceUsage) Add(other SpaceUsage, by int64) {
	d.VolumeBytes += by * other.VolumeBytes
	d.ImageBytes += by * other.ImageBytes
	d.SnapshotBytes += by * other.SnapshotBytes
	d.TrashBytes += by * other.TrashBytes
}

// Usage is what is counted against quotas.
type Usage struct {
	VMs         int64 `json:"vms"`
	CPUs        int64 `json:"cpus"`
	MemoryBytes int64 `json:"memory_bytes"` // memory that is reserved on nodes
	DiskBytes   int64 `json:"disk_bytes"`
	Volumes     int64 `json:"volumes"`
	Snapshots   int64 `json:"snapshots"`
	Keys        int64 `json:"keys"`
	Addresses   int64 `json:"addresses"`

	DNSRecords    int64 `json:"dns_records,omitzero" since:"3"`
	JobRunsPerDay int64 `json:"job_runs_per_day,omitzero" since:"3"` // since 00:00 UTC

	Backups         int64 `json:"backups,omitzero" since:"6"`
	BackupDataBytes int64 `json:"backup_data_bytes,omitzero" since:"6"` // before deduplication and compression
}

// Amount is one thing that is counted: how much of it there is, and the bound.
type Amount struct {
	Name  string // as in JSON
	Used  int64
	Bound *int64 // nil: none
	Bytes bool
}

// Text is an amount of this thing for people.
func (a *Amount) Text(n int64) string {
	if a.Bytes {
		return FormatSize(n)
	}
	return fmt.Sprint(n)
}

// Amounts pairs usage and quota, in the order of the fields. A nil quota bounds
// nothing.
func (u *Usage) Amounts(q *Quota) []Amount {
	if q == nil {
		q = &Quota{}
	}
	return []Amount{
		{"vms", u.VMs, q.VMs, false}, {"cpus", u.CPUs, q.CPUs, false}, {"memory_bytes", u.MemoryBytes, q.MemoryBytes, true},
		{"disk_bytes", u.DiskBytes, q.DiskBytes, true}, {"volumes", u.Volumes, q.Volumes, false}, {"snapshots", u.Snapshots, q.Snapshots, false},
		{"keys", u.Keys, q.Keys, false}, {"addresses", u.Addresses, q.Addresses, false},
		{"dns_records", u.DNSRecords, q.DNSRecords, false}, {"job_runs_per_day", u.JobRunsPerDay, q.JobRunsPerDay, false},
		{"backups", u.Backups, q.Backups, false}, {"backup_data_bytes", u.BackupDataBytes, q.BackupDataBytes, true},
	}
}

// Add adds other to u, by times.
func (u *Usage) Add(other Usage, by int64) {
	u.VMs += by * other.VMs
	u.CPUs += by * other.CPUs
	u.MemoryBytes += by * other.MemoryBytes
	u.DiskBytes += by * other.DiskBytes
	u.Volumes += by * other.Volumes
	u.Snapshots += by * other.Snapshots
	u.Keys += by * other.Keys
	u.Addresses += by * other.Addresses
	u.DNSRecords += by * other.DNSRecords
	u.JobRunsPerDay += by * other.JobRunsPerDay
	u.Backups += by * other.Backups
	u.BackupDataBytes += by * other.BackupDataBytes
}

// TenantUsage is what a tenant has, and what it may have.
type TenantUsage struct {
	Tenant string `json:"tenant"`
	Own    Usage  `json:"own"`            // of the tenant alone
	Total  Usage  `json:"total"`          // with the tenants below it: what counts
	Quota  *Quota `json:"quota,omitzero"` // of the tenant itself; those above it count as well
	Cost   *Cost  `json:"cost,omitzero"`  // of all of it; nil: there is no price

	Disk  SpaceUsage            `json:"disk"`           // the parts of the total's disk_bytes
	Pools map[string]SpaceUsage `json:"pools,omitzero"` // the same for each pool

	Ceiling    *RateCeiling `json:"ceiling,omitzero"`    // the lowest of the tenant and those above it
	Suspension *Suspension  `json:"suspension,omitzero"` // of the tenant, or of one above it
}

func (q *Quota) check(p *problems) {
	if q == nil {
		return
	}
	var u Usage
	for _, a := range u.Amounts(q) {
		if a.Bound != nil && *a.Bound < 0 {
			p.add("quota."+a.Name, "is %d", *a.Bound).Allow("0 or more; left out: no bound")
		}
	}
	var pools []string
	for _, pool := range q.Pools[:min(len(q.Pools), TenantStorageMax+1)] {
		if pool.DiskBytes < 0 {
			_ = p.add("quota.pools", "has a negative size").Allow("0 or more")
		}
		if slices.Contains(pools, pool.Name) {
			_ = p.add("quota.pools", "names a pool twice").Allow("one quota for each pool")
		}
		pools = append(pools, pool.Name)
	}
	checkStorageNames(p, "quota.pools", pools)
}

// Amounts lists the total of each resource with its bound, followed by the space in each pool that has a quota.
func (u *TenantUsage) Amounts() []Amount {
	all := u.Total.Amounts(u.Quota)
	for _, pool := range cmp.Or(u.Quota, &Quota{}).Pools {
		all = append(all, Amount{Name: "pool." + pool.Name, Used: u.Pools[pool.Name].Total(), Bound: &pool.DiskBytes, Bytes: true})
	}
	return all
}
