package api

import (
	"slices"
	"time"
)

// Limits of a tenant's settings.
const (
	TenantStorageMax        = 64 // names in pools, in backup_stores, and in the quota's pools
	ScheduleIntervalDefault = 15 * time.Minute
	SuspensionReasonMax     = 512              // bytes
	SuspensionGraceMax      = 10 * time.Minute // that a guest gets to shut down, whatever its VM says
)

// Limits that keep one tenant from exhausting those that all tenants share. They do not apply to the default tenant.
const (
	TenantTasksMax           = TasksActiveMax / 5 // that have not ended
	TenantBackupsMax         = 250_000            // unless its quota names backups
	TenantFloatingMax        = 16                 // floating addresses outside its own ranges, unless its quota names addresses
	TenantSubnetAddressesMax = 1 << 18            // IPv4 addresses in the subnets of its NAT and isolated networks
)

// TenantObjectsMax is how many objects of a kind the users who are limited to a tenant can create there; 0: the kind has no
// such limit, because it has one of its own.
func TenantObjectsMax(kind string) int {
	switch kind {
	case KindVM:
		return 5000
	case KindVolume:
		return 20_000
	case KindJob, KindAPIKey, KindFirewall, KindImage:
		return 1000
	case KindUser:
		return 500
	case KindNetwork, KindBackupPolicy:
		return 100
	case KindRecoveryPlan, KindBudget:
		return 32
	}
	return 0
}

// Tenant is an isolated group of objects. It cannot be deleted while it has objects or child tenants.
type Tenant struct {
	Meta
	Description string `json:"description,omitzero"`
	Parent      string `json:"parent,omitzero" refers:"tenant"` // parent tenant, whose quota also applies to this one
	Quota       *Quota `json:"quota,omitzero"`                  // omitted: no quota of its own
	Price       *Price `json:"price,omitzero"`                  // omitted: the parent's price, if any

	PriceBook       string `json:"price_book,omitzero" since:"2" refers:"price_book"` // instead of price
	LicenseRequired bool   `json:"license_required,omitzero" since:"2"`               // its users need a license for new use, here and below

	// domains at or below which it may create DNS zones; the most specific grant of all tenants counts
	DNSDomains []string `json:"dns_domains,omitzero" since:"3"`
	// list the packages of its running VMs daily through their guest agents, for vulnerability scores
	ScanGuests bool `json:"scan_guests,omitzero" since:"3"`

	// pool for its new disks; omitted: the first of pools, or else that of its parent or of the cluster
	DefaultPool string `json:"default_pool,omitzero" since:"5" refers:"pool"`

	Pools        []string `json:"pools,omitzero" since:"7" refers:"pool"`                 // the only pools for its new volumes; omitted: all
	BackupStores []string `json:"backup_stores,omitzero" since:"7" refers:"backup_store"` // the only stores for its backups; omitted: all
	// highest rates of each disk and interface of its VMs, also of those that name no limit
	Ceiling *RateCeiling `json:"ceiling,omitzero" since:"7"`
	// addresses that only its forwards may use, outside the cluster's floating_ranges
	FloatingRanges []string `json:"floating_ranges,omitzero" since:"7"`
	// shortest interval of the schedules that its users save; omitted: that of its parent, or 15 minutes
	ScheduleIntervalMin time.Duration `json:"schedule_interval_min_ns,omitzero" since:"7"`
	// its users may raise priorities, and tie VMs to nodes, e.g. by pins, pauses or dedicated CPUs, which can block maintenance
	AllowPlacement bool `json:"allow_placement,omitzero" since:"7"`

	Suspension *Suspension `json:"suspension,omitzero" since:"7" hcl:"-"` // set by the cluster while the tenant is suspended
}

// Suspension keeps the VMs of a tenant and its descendants off, stops their jobs, and keeps every copy of their data.
type Suspension struct {
	Reason string    `json:"reason,omitzero"` // shown to the tenant's users
	Since  time.Time `json:"since"`
}

// SuspendArgs say why a tenant is suspended.
type SuspendArgs struct {
	Reason string `json:"reason,omitzero"` // shown to the tenant's users
}

// Validate checks the reason.
func (a SuspendArgs) Validate() error {
	var p problems
	checkText(&p, "reason", a.Reason, SuspensionReasonMax)
	return p.err()
}

// Storage returns the pools or the backup stores that the tenant is limited to; nil: it has no such limit of its own.
func (t *Tenant) Storage(kind string) []string {
	if kind == KindPool {
		return t.Pools
	}
	return t.BackupStores
}

func checkStorageNames(p *problems, field string, names []string) {
	if len(names) > TenantStorageMax {
		_ = p.add(field, "has %d names", len(names)).Allow("at most %d", TenantStorageMax)
		return
	}
	for _, name := range names {
		p.addErr(CheckName(field, name))
	}
}

// Validate implements Object.
func (t *Tenant) Validate() error {
	var p problems
	t.check(&p, false)
	checkDescription(&p, t.Description)
	if t.Parent != "" {
		p.addErr(CheckName("parent", t.Parent))
		if t.Parent == t.Name {
			p.add("parent", "is the tenant itself").Allow("another tenant, or nothing")
		}
	}
	checkDomains(&p, "dns_domains", t.DNSDomains, DNSZonesTenantMax)
	if t.DefaultPool != "" {
		p.addErr(CheckName("default_pool", t.DefaultPool))
	}
	checkStorageNames(&p, "pools", t.Pools)
	checkStorageNames(&p, "backup_stores", t.BackupStores)
	if t.DefaultPool != "" && len(t.Pools) > 0 && !slices.Contains(t.Pools, t.DefaultPool) {
		_ = p.add("default_pool", "is not among the tenant's pools").Allow("%s", joinWords(t.Pools))
	}
	t.Ceiling.check(&p)
	checkFloatingRanges(&p, t.FloatingRanges)
	checkSpan(&p, "schedule_interval_min_ns", t.ScheduleIntervalMin, time.Second, JobEveryMax)
	t.Quota.check(&p)
	t.Price.check(&p)
	if t.PriceBook != "" {
		p.addErr(CheckName("price_book", t.PriceBook))
		if t.Price != nil {
			_ = p.add("price_book", "cannot be combined with price").Allow("one of the two")
		}
	}
	return p.err()
}
