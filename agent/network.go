package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/backoff"
	"github.com/debvisor/debvisor/internal/service/network/lib/overlay"
	"github.com/debvisor/debvisor/plugins"
)

const (
	reachTimeout = 2 * time.Second        // for one try to reach the leader
	reachPause   = 200 * time.Millisecond // between two
	trialsMax    = 3                      // of one change: a leader may be missing by chance for as long as a trial lasts
	trialRest    = 15 * time.Second       // after a trial, for the lease to be renewed
)

// networks is what this agent knows of its networks beyond the tables.
type networks struct {
	changing sync.Mutex       // one change at a time: a trial ends before the next begins
	saved    savedProtection  // guarded by changing
	passes   atomic.Uint64    // of protect that have begun
	applied  uint64           // the last pass that succeeded; guarded by changing
	overlay  *plugins.Overlay // of the last pass, if that succeeded; guarded by changing
	nics     atomic.Pointer[nicCache]
	limit    atomic.Pointer[plugins.HostLimit] // of the last pass
	mu       sync.Mutex                        // guards below
	problems map[string]string                 // by network: why this node cannot offer it

	tunnelErr error // why the overlay is incomplete
	rulesErr  error // why the firewall rules are outdated
}

// ensureNetwork makes a network and returns its row.
func (a *Agent) ensureNetwork(ctx context.Context, view *fsm.View, key string) (*api.Network, error) {
	network := fsm.Networks.Get(view, key)
	if network == nil {
		return nil, &waitingError{fmt.Sprintf("network %s does not exist", key)}
	}
	if err := a.ensure(ctx, key, a.servedSpec(view, network)); err != nil {
		if waiting, ok := errors.AsType[*waitingError](err); ok {
			return nil, waiting
		}
		return nil, fmt.Errorf("network %s: %w", key, err)
	}
	return network, nil
}

// servedSpec is networkSpec with its guests, and the hosted zones that they can resolve.
func (a *Agent) servedSpec(view *fsm.View, n *api.Network) plugins.NetworkSpec {
	spec := networkSpec(view, n)
	if len(spec.Gateways) > 0 {
		spec.Hosts = a.networks.nicsAt(view).hosts.get(api.Key(n.Tenant, n.Name), func() []plugins.Host { return hostsOf(view, n) })
	}
	if a.config.GuestDNS != nil {
		spec.DNS = a.config.GuestDNS(view, n)
	}
	return spec
}

// networkSpec resolves a network for this machine.
func networkSpec(view *fsm.View, n *api.Network) plugins.NetworkSpec {
	spec := plugins.NetworkSpec{Bridge: n.Device(), Revision: n.Modified, VLAN: n.VLAN, Uplink: n.Uplink, Private: n.Local(),
		NAT: n.Driver == api.NetworkNAT, MTU: n.MTU}
	if n.VLAN != 0 {
		spec.Carrier, spec.Trunk = n.Bridge, n.Trunk()
	}
	if !n.Local() {
		spec.Existing = !fsm.CreatesBridge(view, n)
		return spec
	}
	spec.MAC = n.GatewayMAC()
	if n.SpansCluster() {
		spec.OverlayMTU = cmp.Or(n.MTU, overlay.DefaultMTU(fsm.Nodes.All(view)))
	}
	for _, subnet := range n.Prefixes() {
		spec.Gateways = append(spec.Gateways, netip.PrefixFrom(api.Gateway(subnet), subnet.Bits()))
	}
	return spec
}

func parseAddresses(texts []string) []netip.Addr {
	var out []netip.Addr
	for _, text := range texts {
		if ip, err := netip.ParseAddr(text); err == nil {
			out = append(out, ip)
		}
	}
	return out
}

func parsePrefixes(texts []string) []netip.Prefix {
	var out []netip.Prefix
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// ensure makes a network, and notes whether this node can offer it.
func (a *Agent) ensure(ctx context.Context, key string, spec plugins.NetworkSpec) error {
	a.networks.changing.Lock()
	defer a.networks.changing.Unlock()
	err := a.ensureOnTrial(ctx, key, spec)
	if ctx.Err() == nil {
		a.noteProblem(key, err)
	}
	return err
}

// ensureOnTrial makes what might cut this node off only while it reaches the
// leader, and takes it back when it does not reach it afterwards. A process
// that dies in between leaves that to the next one.
func (a *Agent) ensureOnTrial(ctx context.Context, key string, spec plugins.NetworkSpec) error {
	for tries := 1; ; tries++ {
		needed, err := a.config.Network.Ensure(ctx, spec, false)
		if err != nil || !needed {
			return err
		}
		if !a.reaches(ctx, reachTimeout) {
			return &waitingError{fmt.Sprintf(
				"network %s is waiting for a leader: creating it could disconnect this node, which cannot be detected without a leader", key)}
		}
		verdict := plugins.VerdictBack
		if tries == trialsMax {
			verdict = plugins.VerdictRefuse
		}
		if kept, err := a.try(ctx, key, spec, verdict); err != nil || kept {
			return err
		}
		switch {
		case tries == trialsMax:
			return api.Errorf(api.CodeConflict,
				"was applied to bridge %s and rolled back %d times: each time, this node could not reach the leader for %s",
				spec.Bridge, tries, a.config.Timings.Trial).Do("correct the network, or apply the change again to retry")
		case !a.renews(ctx) && ctx.Err() == nil:
			return &waitingError{fmt.Sprintf("network %s is waiting for a leader: this node cannot reach the leader with or without the network",
				key)}
		}
	}
}

// try makes a network that needs a trial, and ends the trial: with that verdict
// unless this node still reaches the leader.
func (a *Agent) try(ctx context.Context, key string, spec plugins.NetworkSpec, otherwise plugins.Verdict) (kept bool, err error) {
	hadPrimary := a.config.PrimaryLinkWorks != nil && a.config.PrimaryLinkWorks(ctx)
	needed, err := a.config.Network.Ensure(ctx, spec, true)
	if err != nil || !needed {
		return err == nil, err
	}
	a.log.Info("testing network change", "network", key, "bridge", spec.Bridge)
	kept = a.staysReachable(ctx)
	if kept && hadPrimary { // the fallback link would hide the damage
		kept = a.config.PrimaryLinkWorks(ctx)
	}
	if ctx.Err() != nil {
		return false, ctx.Err() // the next process takes it back, and tries again
	}
	if kept {
		otherwise = plugins.VerdictKeep
	}
	return kept, a.config.Network.Settle(ctx, otherwise)
}

// reaches reports whether the leader, with a quorum behind it, answers in time.
func (a *Agent) reaches(ctx context.Context, timeout time.Duration) bool {
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := a.config.Cluster.ReadIndex(within)
	return err == nil
}

// staysReachable reports whether the leader answers once the change has had
// the time to do its harm: what was under way before may have got through. It
// returns when Timings.Trial is over, whatever hangs.
func (a *Agent) staysReachable(ctx context.Context) bool {
	begun := a.config.Clock()
	for {
		if !backoff.Sleep(ctx, min(reachPause, a.config.Timings.TrialHold)) {
			return false
		}
		since := a.config.Clock().Sub(begun)
		left := a.config.Timings.Trial - since
		if left <= 0 {
			return false
		}
		if since >= a.config.Timings.TrialHold && a.reaches(ctx, min(left, reachTimeout)) {
			return true
		}
	}
}

// renews waits until a renewal that was sent after the call is committed, so
// that the lease has all its time when the node is cut off again.
func (a *Agent) renews(ctx context.Context) bool {
	begun := a.config.Elapsed()
	for a.leaseFrom() <= begun {
		if !backoff.Sleep(ctx, reachPause) || a.config.Elapsed()-begun > trialRest {
			return false
		}
	}
	return true
}

func (a *Agent) noteProblem(key string, err error) {
	if key == "" {
		return
	}
	reason := ""
	if err != nil {
		reason = printable(err.Error())
	}
	a.networks.mu.Lock()
	defer a.networks.mu.Unlock()
	if a.networks.problems[key] == reason {
		return
	}
	if a.networks.problems == nil {
		a.networks.problems = map[string]string{}
	}
	if a.networks.problems[key] = reason; reason == "" {
		delete(a.networks.problems, key)
	}
	a.remeasure()
}

// nodeNetwork is what this node reports of its network.
func (a *Agent) nodeNetwork(ctx context.Context, view *fsm.View) api.NodeNetwork {
	within, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	found, err := a.config.Network.Probe(within)
	if err != nil {
		found = api.NodeNetwork{Reason: err.Error()}
	}
	underlayErr := measureUnderlay(within, &a.config, view, &found)
	found.Reason = printable(found.Reason)
	a.networks.mu.Lock()
	defer a.networks.mu.Unlock()
	blocking := a.failingServers(view)
	maps.Copy(blocking, a.networks.problems)
	problems := map[string]string{}
	if err := cmp.Or(underlayErr, a.networks.tunnelErr); err != nil {
		for _, n := range spanningNetworks(view, a.config.Name) {
			problems[api.Key(n.Tenant, n.Name)] = printable(err.Error())
		}
	}
	maps.Copy(problems, blocking)
	for _, key := range slices.Sorted(maps.Keys(problems)) {
		switch {
		case fsm.Networks.Get(view, key) == nil:
			delete(a.networks.problems, key)
		case len(found.Problems) < api.NodeProblemsMax:
			found.Problems = append(found.Problems, api.NetworkProblem{Network: key, Reason: problems[key],
				Overlay: blocking[key] == "" && view.ClusterVersion() >= fsm.Version7})
		}
	}
	return found
}

// failingServers returns, by network, why its DHCP server on this node keeps exiting.
func (a *Agent) failingServers(view *fsm.View) map[string]string {
	problems := map[string]string{}
	if monitor, ok := a.config.Network.(plugins.ServerMonitor); ok {
		for bridge, reason := range monitor.FailingServers() {
			for n := range fsm.Networks.By(view, "device", bridge) {
				problems[api.Key(n.Tenant, n.Name)] = printable(reason)
			}
		}
	}
	return problems
}

// plugIn makes the networks of a VM and returns what its guest plugs into.
func (a *Agent) plugIn(ctx context.Context, view *fsm.View, vm *api.VM) ([]plugins.NICSpec, error) {
	var nics []plugins.NICSpec
	vm = fsm.Throttled(view, vm)
	for i := range vm.NICs {
		nic := &vm.NICs[i]
		network, err := a.ensureNetwork(ctx, view, api.Key(vm.Tenant, nic.Network))
		if err != nil {
			return nil, err
		}
		spec := plugins.NICSpec{Bridge: network.Device(), MAC: nic.MAC, Device: nic.Device(), Model: nic.Model, MTU: nic.MTU,
			BootOrder: nic.BootOrder, LinkDown: nic.Link == api.LinkDown, PCISlot: nic.PCISlot, PhysicalSlot: nic.PhysicalSlot,
			BytesPerSecondMax: nic.BytesPerSecondMax}
		if spec.MTU == 0 {
			spec.MTU = network.MTU
		}
		nics = append(nics, spec)
	}
	return nics, nil
}

// portsOf is what may pass the ports of a VM whose networks exist. It goes
// into the record of the guest, and from there into the rules.
func portsOf(view *fsm.View, vm *api.VM) []plugins.Port {
	var ports []plugins.Port
	for i := range vm.NICs {
		if n := fsm.Networks.Get(view, api.Key(vm.Tenant, vm.NICs[i].Network)); n != nil {
			ports = append(ports, portOf(vm, n, &vm.NICs[i]))
		}
	}
	return ports
}

// joinPorts is the ports that a guest had and those that it gets now.
func joinPorts(had, now []plugins.Port) []plugins.Port {
	out := slices.Clone(now)
	for _, p := range had {
		if !slices.ContainsFunc(now, func(n plugins.Port) bool { return n.Device == p.Device }) {
			out = append(out, p)
		}
	}
	return out
}

func portOf(vm *api.VM, network *api.Network, nic *api.NIC) plugins.Port {
	p := plugins.Port{Device: nic.Device(), Bridge: network.Device(), MAC: nic.MAC, Addresses: parseAddresses(nic.Addresses),
		AntiSpoof: network.AntiSpoofing(nic), Filtered: len(nic.Firewalls) > 0}
	p.LimitVLANs = len(network.VLANs)+len(nic.VLANs) > 0
	p.VLANs, _ = api.SplitVLANs(nic.VLANs, network.VLANs)
	for _, name := range nic.Firewalls {
		p.Firewalls = append(p.Firewalls, api.Key(vm.Tenant, name))
	}
	return p
}

// protect makes the rules of this machine what the tables say. Guests that
// start afterwards find them there.
func (a *Agent) protect(ctx context.Context) error {
	earlier := a.networks.passes.Load()
	a.networks.changing.Lock()
	defer a.networks.changing.Unlock()
	if a.networks.applied > earlier {
		return nil // guests that start together share a pass
	}
	pass := a.networks.passes.Add(1)
	a.networks.overlay = nil
	synced := a.isSynced()
	view := a.view()
	p, err := a.protection(ctx, view)
	if err != nil {
		return err
	}
	if saved := &a.networks.saved; !synced && view.Index() < saved.Index {
		p = saved.extendedBy(p)
	} else if err := saved.save(view.Index(), p); err != nil {
		a.log.Warn("cannot save the network rules for a restart without a quorum", "error", err)
	}
	omitted := omitLargeGroups(&p)
	tunnelErr, err := applyProtection(ctx, a.config.Network, p)
	a.networks.noteRules(ctx, errors.Join(err, omitted))
	if err == nil {
		a.networks.applied = pass
		a.networks.overlay = p.Overlay
	}
	if err != nil && p.Overlay != nil {
		tunnelErr = err
	}
	if ctx.Err() == nil && a.networks.noteTunnels(tunnelErr) {
		a.remeasure()
		a.queue.add(keyNetworks) // which retries
	}
	return err
}

// protection is what the rules are made from.
func (a *Agent) protection(ctx context.Context, view *fsm.View) (plugins.Protection, error) {
	p := plugins.Protection{NATAllow: parsePrefixes(fsm.Settings(view).NATAllow), HostLimit: hostLimit(view, a.config.DNSListen)}
	a.networks.limit.Store(p.HostLimit)
	nics := a.networks.nicsAt(view)
	p.Ports = localPorts(a, view, nics)
	addFirewalls(view, nics, &p)
	owned, err := a.config.Network.Owned(ctx)
	if err != nil {
		return p, fmt.Errorf("list bridges: %w", err)
	}
	p.Overlay = overlayOf(view, a.config.Name, owned, p.Ports)
	for _, bridge := range owned {
		for n := range fsm.Networks.By(view, "device", bridge) {
			if n.Local() {
				spec := a.servedSpec(view, n) // after a restart, this also resumes the answers to a running dnsmasq
				spec.Hosts, spec.Revision, spec.HostPorts = nil, 0, hostPorts(n)
				p.Networks = append(p.Networks, spec)
			}
		}
	}
	return p, nil
}

// addFirewalls adds the firewalls that ports have, and the groups that these
// name. A firewall that is gone allows nothing.
func addFirewalls(view *fsm.View, nics *nicCache, p *plugins.Protection) {
	walls, groups := map[string]*api.Firewall{}, map[string]bool{}
	gone := func(key string) bool {
		if walls[key] != nil {
			return false
		}
		f := fsm.Firewalls.Get(view, key)
		if f != nil {
			walls[key] = f
		}
		return f == nil
	}
	for i := range p.Ports {
		if port := &p.Ports[i]; slices.ContainsFunc(port.Firewalls, gone) {
			port.Firewalls = slices.DeleteFunc(slices.Clone(port.Firewalls), gone)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(walls)) {
		f := walls[key]
		p.Firewalls = append(p.Firewalls, plugins.Firewall{Key: key, Rules: f.Rules})
		for _, r := range f.Rules {
			for _, name := range r.Groups {
				groups[api.Key(f.Tenant, name)] = true
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		addresses := nics.members.get(key, func() []netip.Addr { return members(view, key) })
		p.Groups = append(p.Groups, plugins.Group{Key: key, Addresses: addresses})
	}
}

// members lists the addresses of the interfaces that have a firewall, in the
// whole cluster.
func members(view *fsm.View, key string) []netip.Addr {
	_, name := api.SplitKey(key)
	var out []netip.Addr
	for vm := range fsm.VMs.By(view, "firewall", key) {
		for i := range vm.NICs {
			if slices.Contains(vm.NICs[i].Firewalls, name) {
				out = append(out, parseAddresses(vm.NICs[i].Addresses)...)
			}
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// reconcileNetworks keeps the networks that guests of this machine use and
// their rules, and removes bridges that were made here and that neither a
// guest nor a network row needs.
func (a *Agent) reconcileNetworks(ctx context.Context) error {
	found, err := a.domains.all()
	if err != nil && len(spanningNetworks(a.view(), a.config.Name)) > 0 {
		return a.protect(ctx) // guests keep running without libvirtd, and need their tunnels
	}
	if err != nil {
		return nil // what is used is not known; reaching the hypervisor brings a new look
	}
	synced := a.isSynced()
	view := a.view()
	needed := map[string]bool{}
	for _, d := range found {
		if one, _ := a.records.find(d.ID); executing(d) {
			for _, bridge := range one.Bridges {
				needed[bridge] = true
			}
		}
	}
	var all error // one network that cannot be had does not hold up the others
	for _, bridge := range slices.Sorted(maps.Keys(needed)) {
		if !synced && a.networks.configured(bridge) {
			continue // an old replica would stop its DHCP server, or take guests from it
		}
		if err := a.ensureBridge(ctx, view, bridge); err != nil {
			all = errors.Join(all, fmt.Errorf("bridge %s: %w", bridge, err))
		}
	}
	err = a.protect(ctx)
	all = errors.Join(all, cmp.Or(err, a.networks.tunnelError()))
	if !a.isSynced() {
		return all
	}
	return errors.Join(all, a.removeBridges(ctx))
}

// ensureBridge makes the network of a bridge, or a plain bridge where its
// network is gone.
func (a *Agent) ensureBridge(ctx context.Context, view *fsm.View, bridge string) error {
	for n := range fsm.Networks.By(view, "device", bridge) {
		return a.ensure(ctx, api.Key(n.Tenant, n.Name), a.servedSpec(view, n))
	}
	return a.ensure(ctx, "", plugins.NetworkSpec{Bridge: bridge})
}

func (a *Agent) removeBridges(ctx context.Context) error {
	used, view := a.records.bridges(), a.view()
	for n := range fsm.Networks.All(view) {
		used[n.Device()] = true
	}
	owned, err := a.config.Network.Owned(ctx)
	if err != nil {
		return fmt.Errorf("list bridges: %w", err)
	}
	for _, bridge := range owned {
		if used[bridge] {
			continue
		}
		a.log.Info("removing unused bridge", "bridge", bridge)
		if err := a.config.Network.Remove(ctx, bridge); err != nil {
			return fmt.Errorf("remove bridge %s: %w", bridge, err)
		}
	}
	return nil
}

// addLeases adds to the domains the addresses that their guests took from
// this machine's own servers.
func (a *Agent) addLeases(ctx context.Context, listed []plugins.Domain) {
	macs := a.records.macs(listed)
	if len(macs) == 0 {
		return
	}
	leases, err := a.config.Network.Leases(ctx)
	if err != nil {
		a.log.Debug("cannot read DHCP leases", "error", err)
		return
	}
	taken := map[string][]string{} // by guest
	for _, l := range leases {
		if id := macs[l.MAC]; id != "" {
			taken[id] = append(taken[id], l.Address.String())
		}
	}
	for i := range listed {
		d := &listed[i]
		for _, address := range taken[d.ID] {
			if executing(*d) && !slices.Contains(d.Addresses, address) && len(d.Addresses) < api.AddressesMax {
				d.Addresses = append(d.Addresses, address)
			}
		}
	}
}
