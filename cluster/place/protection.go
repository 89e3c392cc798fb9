package place

import "github.com/debvisor/debvisor/api"

// capacityFilters is how many of the last filters are about free capacity: dedicated resources, memory, CPU and pool space.
const capacityFilters = 4

// Protection counts the VMs that would restart elsewhere automatically, whatever capacity is free. A standby counts only
// if its node has room.
func (c *Cluster) Protection() api.Protection {
	var p api.Protection
	for _, h := range c.nodes {
		for g := range h.guests {
			if !g.vm.On() || g.arriving {
				continue
			}
			p.VMs++
			switch r := c.newRequest(g.vm); {
			case c.protectedByStandby(g):
				p.Protected++
				p.Standbys++
				p.Loss = max(p.Loss, *c.standbys[g.vm.ID].Loss)
			case len(r.pins) > 0:
				p.LocalDisks++
			case !r.eligibleBesides(h):
				p.Restricted++
			case c.unguarded(g, h) == "":
				p.Protected++
			}
		}
	}
	return p
}

// eligibleBesides reports whether a node other than home would take the VM if it had the capacity.
func (r *request) eligibleBesides(home *host) bool {
	for _, h := range r.c.nodes {
		if h == home {
			continue
		}
		if first, misses := r.check(h); misses == 0 || first >= filterCount-capacityFilters {
			return true
		}
	}
	return false
}

// lacksRoom reports whether a VM that finds no node lacks only capacity: it has no local disk, and
// either a node would take it if it had room, or no node is left that takes VMs.
func (c *Cluster) lacksRoom(vm *api.VM) bool {
	r := c.newRequest(vm)
	if c.neededStandby(vm) != nil {
		return r.eligibleBesides(nil)
	}
	return len(r.pins) == 0 && r.lacksOnlyRoom()
}

func (r *request) lacksOnlyRoom() bool {
	if r.broken != "" {
		return false
	}
	for _, h := range r.c.nodes {
		if isLive(r, h) && runsGuests(r, h) && isSchedulable(r, h) && isHealthy(r, h) {
			return r.eligibleBesides(nil)
		}
	}
	return true
}
