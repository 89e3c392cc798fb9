package place

import "github.com/debvisor/debvisor/api"

// OptionalTargets lists the nodes to which a running VM can migrate when nothing forces it to. Besides the rules of
// every migration, it keeps the affinity of other VMs, the VM's fencing method and the number of licensed hosts.
func (c *Cluster) OptionalTargets(vm *api.VM) (nodes []string) {
	g := c.guests[identity(vm)]
	if g == nil || anchorsAffinity(g) {
		return nil
	}
	move := c.liveMove(g.vm, g.host)
	c.detach(g)
	defer c.attach(g)
	r := c.newRequest(vm)
	for _, h := range c.nodes {
		allowed := r.fits(h) && len(r.moveReasons(g.host, h, move)) == 0
		if allowed && c.keepsGuard(vm, h) && r.licenseRank(h) >= r.licenseRank(g.host) {
			nodes = append(nodes, h.row.Name)
		}
	}
	return nodes
}

// FatesWithout is Fates for the loss of one node, without useful times.
func (c *Cluster) FatesWithout(node string, confirmed bool) []api.Fate {
	return c.Fates([]string{node}, confirmed, Pace{})
}

// anchorsAffinity reports whether another VM on the node asks to run with this one.
func anchorsAffinity(g *guest) bool {
	for other := range g.host.guests {
		if other != g && hasAffinityTo(other.vm, g.vm) {
			return true
		}
	}
	return false
}

func (c *Cluster) keepsGuard(vm *api.VM, h *host) bool {
	guard := c.guards[vm.ID]
	if guard == api.HAStorage && c.unfencedDisk(vm, h) != "" {
		return false
	}
	return guard == "" || h.row.Guard(vm.HA) == guard
}
