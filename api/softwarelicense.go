package api

import (
	"cmp"
	"time"
)

// KindSoftwareLicense is the kind of SoftwareLicense.
const KindSoftwareLicense = "software_license"

var softwareLicenseKind = describe[SoftwareLicense](providerKind(KindSoftwareLicense, "software_licenses")).
	filtersBy("nodes").
	selects("vms", "nodes")

// What a software license counts.
const (
	PerHostCore = "host_core"
	PerSocket   = "socket"
	PerHost     = "host"
	PerVCPU     = "vcpu"
	PerVM       = "vm"
)

// How a software license is enforced.
const (
	EnforceReport    = "report"
	EnforcePlacement = "placement"
	EnforceStrict    = "strict"
)

// Limits of software licenses.
const (
	LicenseUnitsMax  = 1_000_000
	LicenseFactorMax = 100
	ReassignAfterMax = 366 * 24 * time.Hour
)

// NodeHardware is what licenses need to know of a machine.
type NodeHardware struct {
	Sockets     int    `json:"sockets,omitzero"`
	Cores       int    `json:"cores,omitzero"`       // physical cores of all sockets
	Fingerprint string `json:"fingerprint,omitzero"` // hashes of its DMI UUID, board serial number and machine ID
}

// SoftwareLicense is a license that you own for software in guests. A VM counts on its node whether it runs or not.
type SoftwareLicense struct {
	Meta
	Description   string            `json:"description,omitzero"`
	VMs           map[string]string `json:"vms"`                        // labels of the VMs that need it, in any tenant
	Metric        string            `json:"metric"`                     // host_core, socket, host, vcpu or vm
	Owned         int               `json:"owned"`                      // units of the metric
	MinPerSocket  int               `json:"min_per_socket,omitzero"`    // with host_core: a socket counts at least this many cores
	MinPerHost    int               `json:"min_per_host,omitzero"`      // with host_core: a host counts at least this many cores
	Factor        string            `json:"factor,omitzero"`            // multiplies the count, e.g. "0.5"; the total is rounded up
	VMsPerUnit    int               `json:"vms_per_unit,omitzero"`      // a host counts again for each N VMs; default: any number of VMs
	Nodes         map[string]string `json:"nodes,omitzero"`             // only nodes with these labels may have the VMs
	Enforce       string            `json:"enforce,omitzero"`           // report, placement (default), or strict: failover too
	ReassignAfter time.Duration     `json:"reassign_after_ns,omitzero"` // a host still counts for this long after its last VM left
	Expires       string            `json:"expires,omitzero"`           // last day, e.g. 2027-12-31; it only raises an alert
	CostMonth     string            `json:"cost_month,omitzero"`        // of all units, in the currency of the prices
}

// Validate implements Object.
func (l *SoftwareLicense) Validate() error {
	var p problems
	l.check(&p, false)
	checkDescription(&p, l.Description)
	checkLabels(&p, "vms", l.VMs)
	checkLabels(&p, "nodes", l.Nodes)
	if len(l.VMs) == 0 {
		_ = p.add("vms", "is missing").Allow(`the labels of the VMs, e.g. { os = "windows" }`)
	}
	checkOneOf(&p, "metric", l.Metric, PerHostCore, PerSocket, PerHost, PerVCPU, PerVM)
	checkOneOf(&p, "enforce", l.Enforce, "", EnforceReport, EnforcePlacement, EnforceStrict)
	for i, n := range []int{l.Owned, l.MinPerSocket, l.MinPerHost, l.VMsPerUnit} {
		field := []string{"owned", "min_per_socket", "min_per_host", "vms_per_unit"}[i]
		if most := map[bool]int{true: LicenseUnitsMax, false: CPUsMax}[i == 0]; n < 0 || n > most {
			_ = p.add(field, "is %d", n).Allow("0 to %d", most)
		}
	}
	if l.Metric != PerHostCore && l.MinPerSocket+l.MinPerHost != 0 {
		_ = p.add("metric", "has no min_per_socket or min_per_host").Allow("%s", PerHostCore)
	}
	if !l.CountsHosts() && (l.VMsPerUnit != 0 || l.ReassignAfter != 0) {
		_ = p.add("metric", "has no vms_per_unit or reassign_after").Allow("host_core, socket or host")
	}
	if f := cmp.Or(l.Factor, "1"); !amountForm().MatchString(f) || Millionths(f) == 0 || Millionths(f) > LicenseFactorMax*1e6 {
		_ = p.add("factor", "is %q", CleanText(f, NameLengthMax)).Allow("a decimal number above 0, up to %d", LicenseFactorMax)
	}
	checkSpan(&p, "reassign_after_ns", l.ReassignAfter, time.Second, ReassignAfterMax)
	checkDay(&p, "expires", l.Expires)
	checkAmount(&p, "cost_month", l.CostMonth, false)
	return p.err()
}

// CountsHosts reports whether the metric is about hosts and not about VMs.
func (l *SoftwareLicense) CountsHosts() bool { return l.Metric != PerVCPU && l.Metric != PerVM }

// Covers reports whether a VM with these labels needs the license.
func (l *SoftwareLicense) Covers(labels map[string]string) bool { return MatchLabels(labels, l.VMs) }

// LicenseLoad is what one node has of the VMs that need a license.
type LicenseLoad struct {
	VMs, CPUs int
	Held      bool // it had one within reassign_after
}

// Count is what a node adds to the license, before the factor. A node that has not reported its sockets counts each CPU as a core
// of one socket.
func (l *SoftwareLicense) Count(n *Node, load LicenseLoad) int {
	each := 1
	switch sockets := max(1, n.Hardware.Sockets); {
	case l.Metric == PerVCPU:
		return load.CPUs
	case l.Metric == PerVM:
		return load.VMs
	case load.VMs == 0 && !load.Held:
		return 0
	case l.Metric == PerSocket:
		each = sockets
	case l.Metric == PerHostCore:
		each = max(cmp.Or(n.Hardware.Cores, n.Capacity.CPUs), sockets*l.MinPerSocket, l.MinPerHost, 1)
	}
	if l.VMsPerUnit > 0 {
		return each * max(1, (load.VMs+l.VMsPerUnit-1)/l.VMsPerUnit)
	}
	return each
}

// Units applies the factor to the sum of all nodes' counts.
func (l *SoftwareLicense) Units(count int) int {
	return int((int64(count)*Millionths(cmp.Or(l.Factor, "1")) + 1e6 - 1) / 1e6)
}

// LicenseHold keeps a node counted for a software license. Its name is LICENSE.NODE.
type LicenseHold struct {
	Meta
	Left time.Time `json:"left"` // when a VM that needs the license last left the node
}

// Validate implements Object.
func (*LicenseHold) Validate() error { return nil }
