package place

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// standbyRequest is a VM that brings none of its own disks.
func (c *Cluster) standbyRequest(vm *api.VM) *request {
	bare := *vm
	bare.Disks = nil
	bare.Standby = nil
	return c.newRequest(&bare)
}

// useStandby makes the request need the volumes of a standby.
func (r *request) useStandby(s *api.StandbyStatus) {
	for _, name := range s.Volumes {
		r.addDisk(&api.Disk{Volume: name})
	}
}

// failoverRequest is a VM that starts from its standby without an operator.
func (c *Cluster) failoverRequest(vm *api.VM, s *api.StandbyStatus) *request {
	r := c.standbyRequest(vm)
	r.useStandby(s)
	r.broken = cmp.Or(s.Obstacle, r.broken)
	return r
}

// neededStandby is the standby of a VM whose disks are on a node that is imagined to be lost; otherwise nil.
func (c *Cluster) neededStandby(vm *api.VM) *api.StandbyStatus {
	s := c.standbys[vm.ID]
	if s == nil || vm.Standby == nil || c.byName[s.From] == nil || !c.byName[s.From].lost {
		return nil
	}
	return s
}

// DecidePromotion says whether the node of a VM's standby can run the VM, whatever that would lose.
func (c *Cluster) DecidePromotion(vm *api.VM, now time.Time) api.Decision {
	if own := c.guests[identity(vm)]; own != nil {
		c.detach(own)
		defer c.attach(own)
	}
	return c.decidePromotion(vm, now)
}

func (c *Cluster) decidePromotion(vm *api.VM, now time.Time) api.Decision {
	s := c.standbys[vm.ID]
	if s == nil || c.byName[s.Node] == nil {
		return api.Decision{Summary: "the standby has no node", At: now}
	}
	r := c.standbyRequest(vm)
	r.useStandby(s)
	reasons := r.reasons(c.byName[s.Node])
	d := api.Decision{Strategy: r.strategy, Considered: 1, At: now}
	d.Candidates = []api.Candidate{{Node: s.Node, Fits: len(reasons) == 0, Reasons: reasons}}
	if len(reasons) > 0 {
		d.Summary = fmt.Sprintf("the standby's node %s cannot run the VM: %s", s.Node, strings.Join(reasons, "; "))
		return d
	}
	d.Node = s.Node
	d.Summary = "the standby on " + s.Node + " takes over"
	return d
}

// StandbyNodes lists the nodes other than from that suit a VM's standby, best first. The best has the most memory left after from
// has failed. A node that is full may still get the copy. why explains an empty list.
func (c *Cluster) StandbyNodes(vm *api.VM, from string) (nodes []string, why string) {
	if own := c.guests[identity(vm)]; own != nil {
		c.detach(own)
		defer c.attach(own)
	}
	r := c.standbyRequest(vm)
	r.affinity = nil // the VMs that it wants to be with fail together with it
	left := map[string]int64{}
	var refusals []string
	for _, h := range c.standbyHosts(vm, from) {
		if first, misses := r.check(h); misses > 0 && first < filterCount-capacityFilters {
			refusals = append(refusals, h.row.Name+" "+filters[first].one)
			continue
		}
		nodes = append(nodes, h.row.Name)
		left[h.row.Name] = h.memoryLimit - h.memory
	}
	for id, s := range c.standbys {
		if g := c.guests[id]; g != nil && s.From == from && id != vm.ID {
			left[s.Node] -= g.vm.OrdinaryMemory()
		}
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(left[b], left[a]) })
	refusals = refusals[:min(len(refusals), api.CandidatesMax)]
	return nodes, "no node can take the standby: " + cmp.Or(strings.Join(refusals, ", "), "the cluster has no other node that runs VMs")
}

// standbyHosts applies the settings node and pool. A setting that leaves only the VM's own node is ignored, as after a failover.
func (c *Cluster) standbyHosts(vm *api.VM, from string) []*host {
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(h *host) bool { return h.row.Name == from || h.row.Witness })
	if pinned := c.byName[vm.Standby.Node]; slices.Contains(others, pinned) {
		return []*host{pinned}
	}
	pool := c.pools[vm.Standby.Pool]
	if pool == nil || !slices.ContainsFunc(others, func(h *host) bool { return pool.On(h.row.Name) }) {
		return others
	}
	return slices.DeleteFunc(others, func(h *host) bool { return !pool.On(h.row.Name) })
}

// keepsStandby reports whether h has the VM's standby, or is the only node that its settings allow for that.
func (r *request) keepsStandby(h *host) bool {
	policy := r.vm.Standby
	if policy == nil {
		return false
	}
	if pool := r.c.pools[policy.Pool]; pool != nil && len(pool.Nodes) == 1 && pool.On(h.row.Name) {
		return true
	}
	s := r.c.standbys[r.vm.ID]
	return policy.Node == h.row.Name || s != nil && s.Node == h.row.Name
}

// protectedByStandby reports whether a VM would start from its standby if its node failed now.
func (c *Cluster) protectedByStandby(g *guest) bool {
	s := c.standbys[g.vm.ID]
	if s == nil || s.Loss == nil || c.byName[s.Node] == nil || c.unguarded(g, g.host) != "" {
		return false
	}
	g.host.lost = true
	defer func() { g.host.lost = false }()
	return c.failoverRequest(g.vm, s).fits(c.byName[s.Node])
}

// noteStandby adds what an operator's confirmation would lead to, for a VM that does not leave its host automatically.
func (c *Cluster) noteStandby(vm *api.VM, f *api.Fate) {
	if s := c.neededStandby(vm); s != nil && s.Loss != nil {
		f.Loss = s.Loss
		f.Reason += fmt.Sprintf("; its standby on %s is up to %s behind", s.Node, api.TimeSpan(*s.Loss))
	}
}
