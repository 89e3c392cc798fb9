package place

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
)

// Move is a live migration that is asked for.
type Move struct {
	From        string // node that the VM runs on
	To          string // wanted destination; empty: the best
	CopyStorage bool   // volumes that only From sees may be copied along
	CPUModel    string // that the guest runs with, which may be another one than it would get now; empty: that one
	AddressBits int    // that the guest runs with; 0: the default
	Standby     string // node whose standby can become the VM's disks; it is preferred, and needs no space
	Snapshots   string // node whose standby holds snapshots that a full copy would destroy; it is used only if To names it
}

// DecideMove finds the best node for the running guest of vm to migrate to, or
// looks at the one that is wanted, and explains it: a candidate that does not fit
// carries every reason. The picture stays as it was; call Place to act on the
// decision.
func (c *Cluster) DecideMove(vm *api.VM, m Move, now time.Time) api.Decision {
	if own := c.guests[identity(vm)]; own != nil {
		c.detach(own)
		defer c.attach(own)
	}
	r := c.newRequest(vm)
	if m.CopyStorage {
		r.copyPins(m.From)
		r.onto = c.byName[m.Standby]
	}
	from := c.byName[m.From]
	var best, rest ranking
	d := api.Decision{Strategy: r.strategy, At: now}
	for _, h := range c.nodes {
		if m.To != "" && h.row.Name != m.To || m.To == "" && h == from {
			continue
		}
		d.Considered++
		if len(r.moveReasons(from, h, m)) == 0 && r.fits(h) {
			best.add(ranked{host: h, score: r.score(h)})
		} else {
			rest.add(ranked{host: h})
		}
	}
	for _, e := range best.list() {
		d.Candidates = append(d.Candidates, api.Candidate{Node: e.host.row.Name, Fits: true, Score: e.score, Reasons: r.merits(e.host)})
	}
	for _, e := range rest.list() {
		if len(d.Candidates) < api.CandidatesMax {
			reasons := append(r.moveReasons(from, e.host, m), r.reasons(e.host)...)
			d.Candidates = append(d.Candidates, api.Candidate{Node: e.host.row.Name, Reasons: reasons})
		}
	}
	switch {
	case best.total > 0 && m.To != "":
		d.Node = m.To
		d.Summary = fmt.Sprintf("migrating from %s to %s as requested", m.From, m.To)
	case best.total > 0:
		d.Node = best.top[0].host.row.Name
		d.Summary = fmt.Sprintf("migrating from %s: %s", m.From, r.whyBest(best.top[0].host, best.total))
	case m.To != "" && d.Considered == 0:
		d.Summary = fmt.Sprintf("node %s is not a cluster member", m.To)
	case m.To != "":
		d.Summary = fmt.Sprintf("cannot migrate from %s to %s", m.From, m.To)
	default:
		d.Summary = fmt.Sprintf("no eligible target node to migrate to from %s", m.From)
		targets := append([]api.Candidate{c.Compatibility(vm, m.From)}, d.Candidates...) // the plan of a drain shows only the summary
		if at := slices.IndexFunc(targets, func(t api.Candidate) bool { return len(t.Reasons) > 0 }); at >= 0 {
			d.Summary += fmt.Sprintf(" (%s: %s)", targets[at].Node, targets[at].Reasons[0])
		}
	}
	return d
}

// copyPins lets volumes that lie on from alone be somewhere else, where they
// take space.
func (r *request) copyPins(from string) {
	var kept []pin
	for _, p := range r.pins {
		if p.wanted || len(p.nodes) != 1 || p.nodes[0] != from {
			kept = append(kept, p)
			continue
		}
		v := r.c.volumes[api.Key(r.vm.Tenant, p.volume)]
		switch {
		case v == nil:
		case v.Node != "":
			kept = append(kept, pin{volume: p.volume, nodes: []string{v.Node}, wanted: true})
		default:
			if pool := r.c.pools[v.Pool]; pool != nil {
				r.needPool(pool, r.c.diskBytes(v.SizeBytes, v.Tenant, v.Image))
			}
		}
	}
	r.pins = kept
}

// moveReasons lists what keeps a guest of from from going on on h, beside what
// keeps a VM from being placed there.
func (r *request) moveReasons(from, h *host, m Move) []string {
	if m.To == "" && h.row.Name == m.Snapshots {
		return []string{"standby: a full copy would destroy the snapshots in the VM's standby on this node"}
	}
	if from == h {
		return []string{"the VM is already on this node"}
	}
	if from == nil {
		return []string{fmt.Sprintf("the VM's node %s is not a cluster member", m.From)}
	}
	out := append(r.hostReasons(from, h, m), r.guestReasons(from, h, m)...)
	if !m.CopyStorage && !hasVolumes(r, h) {
		advice := "add --copy-storage to copy them"
		if r.vm.On() && !r.vm.Supports(api.CapLiveDiskCopy) {
			advice = "stop it, and " + advice
		}
		out = append(out, "the VM has local disks; "+advice)
	}
	return out
}

// hostReasons lists the differences between two nodes that prevent a migration, and that no restart of the VM removes.
func (r *request) hostReasons(from, h *host, m Move) (out []string) {
	a, b := from.row.Hypervisor, h.row.Hypervisor
	differs := func(what, here, there string) {
		if here != there {
			out = append(out, fmt.Sprintf("%s: %s on %s, %s here", what, orNone(here), m.From, orNone(there)))
		}
	}
	differs("hypervisor", a.Driver, b.Driver)
	if r.vm.On() && hasHypervisor(r, h) {
		differs("acceleration", a.Acceleration, b.Acceleration)
	}
	differs("architecture", a.Architecture, b.Architecture)
	if !r.vm.On() { // its next start takes the CPU that it finds
		return out
	}
	seesHostCPU := r.runsWithHostCPU(m) && slices.Contains(api.Hypervisors(), a.Acceleration)
	if seesHostCPU && a.CPUModel != "" && b.CPUModel != "" { // nodes of older versions do not report it
		differs("CPU model", a.CPUModel, b.CPUModel)
	}
	if cpumodel.CrossesVendors(from.row, h.row) {
		out = append(out, fmt.Sprintf("CPU vendor: %s on %s, %s here, which can crash a running guest; stop the VM to move it",
			a.CPUVendor, m.From, b.CPUVendor))
	}
	if r.vm.NestedVirtualization && h.row.Resources.Nested != "" {
		differs("nested virtualization", from.row.Resources.Nested, h.row.Resources.Nested)
	}
	if h.row.MigrationBlocker != "" {
		out = append(out, h.row.MigrationBlocker)
	}
	return out
}

func (r *request) runsWithHostCPU(m Move) bool {
	return m.CPUModel == api.CPUHost || m.CPUModel == "" && r.cpu == ""
}

// guestReasons lists the hardware that a guest got at its start, and that h cannot provide.
func (r *request) guestReasons(from, h *host, m Move) (out []string) {
	if !r.vm.On() {
		return nil
	}
	hasReportedCPU := len(h.row.CPUModels) > 0
	switch {
	case r.runsWithHostCPU(m):
	case m.CPUModel == r.keptCPU && !r.keepsCPU(h):
		out = append(out, fmt.Sprintf("CPU model: the VM runs with %s, which this node's CPU does not support; stop the VM to move it",
			m.CPUModel))
	case m.CPUModel != "" && m.CPUModel != r.cpu && hasReportedCPU && !slices.Contains(h.row.CPUModels, m.CPUModel): // r.cpu is a filter's
		out = append(out, fmt.Sprintf("CPU model: the VM runs with %s until its next start, which this node's CPU does not support", m.CPUModel))
	}
	if bits := h.row.Resources.AddressBits; bits != 0 && bits < m.AddressBits {
		out = append(out, fmt.Sprintf("address bits: the VM runs with %d until its next start, this node's CPU has %d", m.AddressBits, bits))
	}
	i := r.c.instances[r.vm.ID]
	if i == nil {
		return out
	}
	var missing []string
	for _, f := range i.CPUFeatures {
		// Nodes probe only the features of their vendor, so one that the source does not list proves nothing.
		if hasReportedCPU && !slices.Contains(h.row.CPUFeatures, f) && slices.Contains(from.row.CPUFeatures, f) {
			missing = append(missing, f)
		}
	}
	if len(missing) > 0 {
		out = append(out, fmt.Sprintf("CPU features: the VM runs with %s until its next start, which this node does not support",
			strings.Join(missing, ", ")))
	}
	if machinetype.Lacks(h.row, i.MachineType) {
		out = append(out, fmt.Sprintf("machine type: the VM runs with %s, which this node's QEMU does not support", i.MachineType))
	}
	return out
}

// Compatibility tells whether the hardware of a running guest lets it leave its node. It looks only at the nodes to which the VM's
// settings allow a migration, whatever their present state and load. It returns the first that supports the guest, or else the first
// of them with its reasons, or else no node. It needs only the Config, Nodes and Instances of the Input.
func (c *Cluster) Compatibility(vm *api.VM, node string) (first api.Candidate) {
	from := c.byName[node]
	if from == nil || len(vm.Devices) > 0 {
		return first
	}
	m := c.liveMove(vm, from)
	r := &request{c: c, vm: vm, cpu: vm.GuestCPU(c.baseline), keptCPU: c.keptCPU(vm)}
	for _, h := range c.nodes {
		allowed := h != from && cpumodel.MayHost(h.row, vm) && hasHypervisor(r, h) && givesCPU(r, h) && givesCapabilities(r, h)
		if !allowed || len(r.hostReasons(from, h, m)) > 0 {
			continue
		}
		reasons := r.guestReasons(from, h, m)
		if len(reasons) == 0 {
			return api.Candidate{Node: h.row.Name, Fits: true}
		}
		if first.Node == "" {
			first = api.Candidate{Node: h.row.Name, Reasons: reasons}
		}
	}
	return first
}

func orNone(s string) string {
	if s == "" {
		return "none"
	}
	return s
}
