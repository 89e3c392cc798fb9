package place

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// License is a software license, and the nodes that still count for it although its VMs have left them.
type License struct {
	*api.SoftwareLicense
	Held []string
}

// licenseUse is the use of a license in the picture.
type licenseUse struct {
	*api.SoftwareLicense
	loads []api.LicenseLoad // by index of the host
}

// licenseNeed is a license that the VM of a request needs.
type licenseNeed struct {
	*licenseUse
	count int   // of all hosts, without the VM
	home  *host // that the VM is leaving; may be nil
}

func (c *Cluster) addLicenses(licenses []License) {
	for _, l := range licenses {
		if l.Enforce == api.EnforceReport {
			continue
		}
		use := &licenseUse{l.SoftwareLicense, make([]api.LicenseLoad, len(c.nodes))}
		for i, h := range c.nodes {
			use.loads[i].Held = slices.Contains(l.Held, h.row.Name)
		}
		c.licenses = append(c.licenses, use)
	}
}

// countLicenses adds a guest to its host (by 1) or removes it (by -1). A migrating VM needs no second license of its own.
func (c *Cluster) countLicenses(g *guest, by int) {
	for _, l := range c.licenses {
		if l.Covers(g.vm.Labels) && (l.CountsHosts() || !g.arriving) {
			l.loads[g.host.index].VMs += by
			l.loads[g.host.index].CPUs += by * g.vm.CPUs
		}
	}
}

func (r *request) needLicenses() {
	for _, l := range r.c.licenses {
		if !l.Covers(r.vm.Labels) {
			continue
		}
		need := licenseNeed{licenseUse: l}
		if own := r.c.guests[identity(r.vm)]; own != nil {
			need.home = own.host
			r.failover = own.host.lost
		}
		r.failover = r.failover || r.c.recovering[r.vm.ID]
		for i, h := range r.c.nodes {
			need.count += l.Count(h.row, l.loads[i])
		}
		r.licenses = append(r.licenses, need)
	}
}

// added is how much the count grows with the VM on a host.
func (n *licenseNeed) added(vm *api.VM, h *host) int {
	load := n.loads[h.index]
	return n.Count(h.row, api.LicenseLoad{VMs: load.VMs + 1, CPUs: load.CPUs + vm.CPUs}) - n.Count(h.row, load)
}

// obstacle says why the license forbids the VM on a host; empty: it does not. A move that needs no more than now is allowed.
func (n *licenseNeed) obstacle(vm *api.VM, h *host) string {
	if !api.MatchLabels(h.row.Labels, n.Nodes) {
		return fmt.Sprintf("software license %s: only for nodes labeled %s", n.Name, selectorText(n.Nodes))
	}
	before, after := n.count, n.count+n.added(vm, h)
	if home := n.home; home != nil && !home.lost {
		before += n.added(vm, home)
		if load := n.loads[home.index]; n.ReassignAfter > 0 && home != h {
			after += n.Count(home.row, api.LicenseLoad{VMs: load.VMs, Held: true}) - n.Count(home.row, load)
		}
	}
	if units := n.Units(after); units > n.Owned && units > n.Units(before) {
		return fmt.Sprintf("software license %s: %d units needed, %d owned", n.Name, units, n.Owned)
	}
	return ""
}

func isLicensed(r *request, h *host) bool { return len(r.licenses) == 0 || whyUnlicensed(r, h) == "" }

func whyUnlicensed(r *request, h *host) string {
	return whyEach(r.licenses, func(n *licenseNeed) string {
		if r.failover && n.Enforce != api.EnforceStrict {
			return ""
		}
		return n.obstacle(r.vm, h)
	})
}

// Ranks of a host for a VM that needs licenses.
const (
	exceedsLicense = iota // only in a failover
	withinLicense
	alreadyLicensed
)

func (r *request) licenseRank(h *host) int {
	rank := alreadyLicensed
	for i := range r.licenses {
		switch n := &r.licenses[i]; {
		case n.obstacle(r.vm, h) != "":
			return exceedsLicense
		case n.added(r.vm, h) > 0:
			rank = withinLicense
		}
	}
	return rank
}

// score orders the nodes that fit, 0 to 1: by licenses first, and then by the strategy.
func (r *request) score(h *host) float64 {
	if len(r.licenses) == 0 {
		return r.hardwareScore(h)
	}
	return (float64(r.licenseRank(h)) + r.hardwareScore(h)) / (alreadyLicensed + 1)
}
