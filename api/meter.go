package api

import (
	"maps"
	"slices"
	"time"
)

// MonthLayout is the time layout of a month's name.
const MonthLayout = "2006-01"

// MonthCloseDelay is how long after its end a month still accepts consumption.
const MonthCloseDelay = 2 * time.Hour

// Sources of power readings, best first.
const (
	PowerRedfish  = "redfish"
	PowerRAPL     = "rapl"
	PowerEstimate = "estimate"
)

// Footprint is everything that decides the cost of a VM with its own volumes and snapshots, of another volume, or of a node.
// That of a tenant has its backups, images and floating addresses.
type Footprint struct {
	Tenant      string            `json:"tenant,omitzero"`
	Name        string            `json:"name"`
	Labels      map[string]string `json:"labels,omitzero"`
	Node        string            `json:"node,omitzero"` // where a VM runs; empty: it does not run
	VMs         int64             `json:"vms,omitzero"`
	CPUs        int64             `json:"cpus,omitzero"`
	MemoryBytes int64             `json:"memory_bytes,omitzero"`
	Disks       map[string]int64  `json:"disks,omitzero"` // bytes by pool
	Snapshots   int64             `json:"snapshots,omitzero"`
	Price       Price             `json:"price,omitzero"`
	PriceBook   string            `json:"price_book,omitzero"`

	TenantCreated uint64   `json:"tenant_created,omitzero"` // tells the tenant from others that had its name
	Parents       []string `json:"parents,omitzero"`        // the tenants above it

	BackupBytes int64 `json:"backup_bytes,omitzero" since:"7"`
	ImageBytes  int64 `json:"image_bytes,omitzero" since:"7"`
	Addresses   int64 `json:"addresses,omitzero" since:"7"`
}

// Equal reports whether two footprints are the same.
func (f *Footprint) Equal(o *Footprint) bool {
	return f.Node == o.Node && f.Tenant == o.Tenant && f.Name == o.Name && f.VMs == o.VMs && f.CPUs == o.CPUs &&
		f.MemoryBytes == o.MemoryBytes && f.BackupBytes == o.BackupBytes && f.ImageBytes == o.ImageBytes && f.Addresses == o.Addresses &&
		f.Snapshots == o.Snapshots && f.Price == o.Price && f.PriceBook == o.PriceBook && f.TenantCreated == o.TenantCreated &&
		maps.Equal(f.Labels, o.Labels) && maps.Equal(f.Disks, o.Disks) && slices.Equal(f.Parents, o.Parents)
}

// MeteredUse is one footprint in one month. Its lists have a value for each day from the first, and may end early.
type MeteredUse struct {
	Month string `json:"month"`
	Footprint
	Seconds     []int64 `json:"seconds,omitzero"`
	EgressBytes []int64 `json:"egress_bytes,omitzero"`
	Source      string  `json:"source,omitzero"` // of joules
	Joules      []int64 `json:"joules,omitzero"` // of a node: all of it, including the shares of its VMs

	Reported     []int64 `json:"reported,omitzero"`       // of a node: seconds that its reports of consumption cover
	JoulesByHour []int64 `json:"joules_by_hour,omitzero"` // of a node: by the hour of the day in UTC
}

// Meter is the use of one VM, volume, tenant or node in the months that are not closed. Its ID is that of the object, and its name is
// KIND.ID. A meter that has grown large hands its uses to another one, named KIND.ID.TIME.
type Meter struct {
	Meta
	Kind    string       `json:"kind"`
	Now     Footprint    `json:"now"`            // the last one, if the object is gone
	Since   int64        `json:"since,omitzero"` // Unix time from which Now is not in Uses; 0: the object is gone
	Uses    []MeteredUse `json:"uses,omitzero"`
	Through int64        `json:"through,omitzero"` // of a node: the end of its last report of consumption

	Overflows int `json:"overflows,omitzero"` // how often it has handed on uses since a month was closed
}

// Validate implements Object.
func (*Meter) Validate() error { return nil }

// Metering exists, in its only row "cluster", once a cluster meters.
type Metering struct {
	Meta
	Month   string     `json:"month"`            // the oldest one that is not closed
	Seen    int64      `json:"seen"`             // Unix time of a recent log entry
	Outages [][2]int64 `json:"outages,omitzero"` // times without log entries, in which use is assumed to have continued
}

// Validate implements Object.
func (*Metering) Validate() error { return nil }

// Statement is a month that is closed, or is being closed. Its name is the month.
type Statement struct {
	Meta
	Parts   int        `json:"parts"`
	Last    string     `json:"last,omitzero"` // name of the last meter in the parts
	Closed  bool       `json:"closed,omitzero"`
	Hash    Hash       `json:"hash"` // chained SHA-256 of the prices and the parts
	Outages [][2]int64 `json:"outages,omitzero"`

	// The prices when closing began.
	Books     []*PriceBook       `json:"books,omitzero"`
	NodeCosts []*NodeCost        `json:"node_costs,omitzero"`
	Licenses  []*SoftwareLicense `json:"licenses,omitzero"`
	Config    *CostConfig        `json:"config,omitzero"`
}

// Validate implements Object.
func (*Statement) Validate() error { return nil }

// StatementPart holds meters of a closed month as gzip-compressed JSON, one after the other. Its name is MONTH.NUMBER.
type StatementPart struct {
	Meta
	Data []byte `json:"data"`
}

// Validate implements Object.
func (*StatementPart) Validate() error { return nil }

// Accrued returns the uses with the time from Since to a Unix time added. The meter is not changed.
func (m *Meter) Accrued(until int64) []MeteredUse {
	const day = 24 * 3600
	uses := m.Uses
	for from := max(m.Since, until-KeepMonthsMax*31*day); m.Since != 0 && from < until; { // the bound is for absurd clocks
		at := time.Unix(from, 0).UTC()
		end := min(until, time.Date(at.Year(), at.Month()+1, 1, 0, 0, 0, 0, time.UTC).Unix())
		var use *MeteredUse
		uses, use = WithUse(uses, at.Format(MonthLayout), &m.Now, "")
		use.Seconds = AddAt(use.Seconds, time.Unix(end-1, 0).UTC().Day()-1, 0)
		for i := at.Day() - 1; from < end; i++ {
			next := min(end, (from/day+1)*day)
			use.Seconds[i] += next - from
			from = next
		}
	}
	return uses
}

// WithUse returns a copy of uses, and in it the use of a footprint and a source in a month. That use may be new.
func WithUse(uses []MeteredUse, month string, f *Footprint, source string) ([]MeteredUse, *MeteredUse) {
	uses = append(make([]MeteredUse, 0, len(uses)+1), uses...)
	for i := range uses {
		if u := &uses[i]; u.Month == month && u.Source == source && u.Equal(f) {
			return uses, u
		}
	}
	uses = append(uses, MeteredUse{Month: month, Footprint: *f, Source: source})
	return uses, &uses[len(uses)-1]
}

// AddAt returns a copy of values, lengthened as needed, with n added at index i.
func AddAt(values []int64, i int, n int64) []int64 {
	out := make([]int64, max(len(values), i+1))
	copy(out, values)
	out[i] += n
	return out
}
