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

// afterLossOf is the request of a VM whose node has failed, with the VMs that it wants to be with. The caller ends that with undo.
func (c *Cluster) afterLossOf(vm *api.VM, from string) (r *request, undo func()) {
	own := c.guests[identity(vm)]
	if own != nil {
		c.detach(own)
	}
	home := cmp.Or(c.byName[from], &host{})
	wasLost := home.lost
	drilled := c.drilled
	home.lost = true
	c.drilled = nil // a drill excludes a node only for its own duration
	return c.standbyRequest(vm), func() {
		home.lost = wasLost
		c.drilled = drilled
		if own != nil {
			c.attach(own)
		}
	}
}

// StandbyObstacle says why a VM could not start on a node after from has failed, e.g. "is cordoned"; empty: it could.
func (c *Cluster) StandbyObstacle(vm *api.VM, from, node string) string {
	r, undo := c.afterLossOf(vm, from)
	defer undo()
	h := c.byName[node]
	if h == nil {
		return "is not a member"
	}
	if first, misses := r.check(h); misses > 0 {
		return filters[first].one
	}
	return ""
}

// StandbyNodes lists the nodes on which a VM could start after from has failed, best first: in another zone, beside the standbys
// of the VMs that it must run with, and with the most memory left. why explains an empty list.
func (c *Cluster) StandbyNodes(vm *api.VM, from string) (nodes []string, why string) {
	r, undo := c.afterLossOf(vm, from)
	defer undo()
	left := map[string]int64{}
	partners := map[string]int64{}
	otherZone := map[string]int64{}
	var refusals []string
	for _, h := range c.standbyHosts(vm, from) {
		if first, misses := r.check(h); misses > 0 {
			refusals = append(refusals, h.row.Name+" "+filters[first].one)
			continue
		}
		nodes = append(nodes, h.row.Name)
		left[h.row.Name] = h.memoryLimit - h.memory
		if home := c.byName[from]; home != nil && home.row.Zone != h.row.Zone {
			otherZone[h.row.Name] = 1
		}
	}
	for id, s := range c.standbys {
		if g := c.guests[id]; g != nil && s.From == from && id != vm.ID {
			left[s.Node] -= g.vm.OrdinaryMemory()
			if hasAffinityTo(vm, g.vm) || hasAffinityTo(g.vm, vm) {
				partners[s.Node]++
			}
		}
	}
	rank := func(node string) []int64 { return []int64{otherZone[node], partners[node], left[node]} }
	slices.SortStableFunc(nodes, func(a, b string) int { return slices.Compare(rank(b), rank(a)) })
	refusals = refusals[:min(len(refusals), api.CandidatesMax)]
	return nodes, "no node can take the standby: " + cmp.Or(strings.Join(refusals, ", "), "the cluster has no other node that runs VMs")
}

// SetStandby adds or replaces the standby of a VM in the picture.
func (c *Cluster) SetStandby(vm *api.VM, s *api.StandbyStatus) { c.standbys[vm.ID] = s }

func hasAffinityTo(vm, other *api.VM) bool {
	return vm.Tenant == other.Tenant && len(vm.Placement.Affinity) > 0 && api.MatchLabels(other.Labels, vm.Placement.Affinity)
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
