package cost

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// Licensing is the licenses that apply to a tenant, or those of all tenants.
type Licensing struct {
	ClusterID  string          `json:"cluster_id"`
	RequiredBy []string        `json:"required_by,omitzero"` // the tenant and those above it that have license_required
	Features   map[string]bool `json:"features,omitzero"`    // absent: no license applies, and everything is allowed
	Licenses   []LicenseStatus `json:"licenses"`
}

// LicenseStatus is a license and its state now.
type LicenseStatus struct {
	Tenant   string         `json:"tenant"`
	Name     string         `json:"name"`
	ID       string         `json:"id"` // its jti
	Issuer   string         `json:"issuer,omitzero"`
	State    string         `json:"state"` // active, expiring, grace, pending, expired or revoked
	Expires  time.Time      `json:"expires"`
	GraceEnd time.Time      `json:"grace_end"`
	Mismatch bool           `json:"mismatch,omitzero"` // no node has one of its fingerprints
	Features []string       `json:"features"`
	Limits   []LicenseLimit `json:"limits"`
}

// LicenseLimit is a limit of a license, and the use of its tenant and of those below it.
type LicenseLimit struct {
	Name  string `json:"name"` // as in a quota, e.g. memory_bytes
	Used  int64  `json:"used"`
	Limit int64  `json:"limit"`
}

// StatusOf describes claims, with the use that counts against their limits. record may be nil.
func StatusOf(c *api.LicenseClaims, record *api.LicenseRecord, used api.Usage, now time.Time) LicenseStatus {
	s := LicenseStatus{Tenant: c.Tenant, Name: c.ID, ID: c.ID, Issuer: c.Issuer, Expires: time.Unix(c.Expires, 0).UTC(),
		Mismatch: record != nil && !record.MismatchSince.IsZero(), Features: append([]string{}, c.Features...), Limits: []LicenseLimit{}}
	s.State, s.GraceEnd = c.State(now, record)
	for _, a := range used.Amounts(c.Limits) {
		if a.Bound != nil {
			s.Limits = append(s.Limits, LicenseLimit{a.Name, a.Used, *a.Bound})
		}
	}
	return s
}

// LicenseRevocation names a license to revoke.
type LicenseRevocation struct {
	ID string `json:"id"` // its jti; the license need not be installed
}

// SoftwareReport is the use of software licenses in one month.
type SoftwareReport struct {
	Month    string        `json:"month"`
	Licenses []SoftwareUse `json:"licenses"`
}

// SoftwareUse is the use of one software license, in units of its metric.
type SoftwareUse struct {
	Name      string        `json:"name"`
	Metric    string        `json:"metric"`
	Owned     int           `json:"owned"`
	Expires   string        `json:"expires,omitzero"`
	Now       int           `json:"now"`               // of the VMs that have a node now, running or not
	Peak      int           `json:"peak"`              // of the VMs that ran on the busiest day of the month
	PeakDay   string        `json:"peak_day,omitzero"` // in UTC
	Reachable int           `json:"reachable"`         // of all nodes that the VMs could run on now
	Runs      []SoftwareRun `json:"runs"`
}

// SoftwareRun is the time that a VM ran on a node in the month.
type SoftwareRun struct {
	VM       string `json:"vm"` // TENANT/NAME
	Node     string `json:"node"`
	FirstDay string `json:"first_day"`
	LastDay  string `json:"last_day"`
	Seconds  int64  `json:"seconds"`
}
