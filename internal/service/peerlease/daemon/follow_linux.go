package daemon

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/supervisor"
	"github.com/debvisor/debvisor/internal/lib/peerlease"
	"github.com/debvisor/debvisor/internal/lib/peerlease/peernet"
)

const (
	followInterval   = 400 * time.Millisecond
	unreachableAfter = 15 * time.Second
	resolveAgain     = time.Minute
	arrivalLinger    = 2 * time.Second // after a migration has committed, the guest is paused until the agent resumes it
)

// follower keeps the node's Endpoint and the node's row up to date with each other.
type follower struct {
	*Daemon
	session   uint64               // of the Endpoint before the last read through the leader
	reachable map[string]time.Time // by the ID of a guarantor: when it last made a promise, or could not be expected to
	hosts     map[string]resolved  // by host name
	arrivals  map[string]arrival   // by the ID of a VM
}

type arrival struct {
	guard string
	seen  time.Time
}

type resolved struct {
	address netip.Addr
	at      time.Time
}

// run returns when ctx ends, or when the cluster has stopped using peer leases.
func (f *follower) run(ctx context.Context) {
	f.hosts = map[string]resolved{}
	f.arrivals = map[string]arrival{}
	f.link.open(peernet.Request{ID: f.node.Cluster.Self().ID, Listen: f.listenAddress(), Supervised: f.supervisor != nil})
	ticker := time.NewTicker(followInterval)
	defer ticker.Stop()
	for {
		if unused := f.round(ctx); unused {
			f.link.open(peernet.Request{}) // so that nothing makes the supervisor take part again
			f.link.close()
			_ = peernet.Leave(f.link.socket, f.node.Cluster.Self().ID) // otherwise it keeps answering, which does no harm
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// listenAddress takes any free port on a loopback address, where several nodes share a machine and no firewall is in the way.
func (f *follower) listenAddress() netip.AddrPort {
	listen, _ := netip.ParseAddrPort(f.node.Cluster.Tunnel().Addr().String()) // it is a TCP address
	advertised, _ := netip.ParseAddrPort(f.node.Cluster.Self().Address)       // a host name is not loopback
	port := f.config.Port
	if port == 0 && !advertised.Addr().IsLoopback() {
		port = listen.Port() + 1
	}
	return netip.AddrPortFrom(listen.Addr(), port)
}

func (f *follower) round(ctx context.Context) (unused bool) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// A lease shows that the node has registered since its host booted. Until then it may count as powered off, and so as consenting.
	leased := f.node.Agent().LeaseLeft() > 0
	view := f.view()
	self := fsm.Nodes.Get(view, f.node.Name)
	current := leased && f.session != 0 && self != nil && self.ID == f.node.Cluster.Self().ID && self.Lease == api.NodeLive
	var request peernet.Request
	if current {
		request.Update = f.update(ctx, view, self)
	}
	out, err := f.link.call(request)
	if err != nil {
		return false
	}
	f.warmup.observe(out.Response, request.Update)
	if out.Session != f.session && out.Session != 0 {
		if f.node.CatchUp(ctx) == nil {
			f.session = out.Session
		}
		return false
	}
	if !leased || self == nil || self.Lease != api.NodeLive {
		return false
	}
	wanted := f.wanted(view, self, out)
	if wanted.Equal(&self.PeerLease) {
		return current && !inUse(view)
	}
	if err := f.report(ctx, self, wanted); err != nil {
		f.node.Logger.Debug("cannot report on peer leases", "error", err)
	}
	return false
}

func (f *follower) update(ctx context.Context, view *fsm.View, self *api.Node) *peernet.Update {
	secrets := f.config.Secrets()
	if secrets == nil {
		return nil
	}
	u := &peernet.Update{Session: f.session, Durable: true, Addresses: map[string][]netip.AddrPort{}}
	f.noteNeeds(view, u)
	for _, secret := range secrets {
		u.Keys = append(u.Keys, peernet.DeriveKey(secret))
	}
	u.View = peerlease.View{Length: fsm.TimesOf(self).Lease, Guarantors: self.PeerLease.Guarantors}
	for n := range fsm.Nodes.All(view) {
		if slices.Contains(self.PeerLease.Guarantors, n.ID) && n.PeerLease.Port != 0 {
			u.Addresses[n.ID] = f.addresses(ctx, view, n)
		}
		row := fsm.Leases.Get(view, n.Name)
		if row == nil || n.Lease != api.NodeLive {
			continue
		}
		lease := peerlease.Lease{ID: n.ID, Epoch: row.Epoch, Seq: row.Seq}
		if n.ID == self.ID {
			u.View.Own = lease
		}
		if slices.Contains(n.PeerLease.Guarantors, self.ID) {
			u.View.Guaranteed = append(u.View.Guaranteed, lease)
		}
	}
	return u
}

// addresses are those of a node's supervisor on the primary and the fallback link.
func (f *follower) addresses(ctx context.Context, view *fsm.View, n *api.Node) (out []netip.AddrPort) {
	for _, address := range []string{n.Address, fsm.FallbackAddress(view, n)} {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			continue
		}
		if ip := f.resolve(ctx, host); ip.IsValid() {
			out = append(out, netip.AddrPortFrom(ip, uint16(n.PeerLease.Port))) // #nosec G115 -- Apply has checked it
		}
	}
	return out
}

// resolve keeps the last address of a name while DNS fails.
func (f *follower) resolve(ctx context.Context, host string) netip.Addr {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip
	}
	known := f.hosts[host]
	if time.Since(known.at) < resolveAgain {
		return known.address
	}
	known.at = time.Now()
	if found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err == nil {
		known.address = found[0].Unmap()
	}
	f.hosts[host] = known
	return known.address
}

// noteNeeds adds the VMs with HA that do not work without the agent, as far as the supervisor cannot know them.
func (f *follower) noteNeeds(view *fsm.View, u *peernet.Update) {
	for i := range fsm.Instances.By(view, "arriving", f.node.Name) {
		f.arrivals[i.Name] = arrival{guard: i.Migration.Guard, seen: time.Now()}
	}
	maps.DeleteFunc(f.arrivals, func(_ string, a arrival) bool { return time.Since(a.seen) > arrivalLinger })
	for id, a := range f.arrivals {
		u.Arriving = append(u.Arriving, id)
		u.NeedsAgent = u.NeedsAgent || a.guard == api.HAStorage
	}
	for i := range fsm.Instances.By(view, "owner", f.node.Name) {
		u.NeedsAgent = u.NeedsAgent || i.Migration != nil && i.Guard == api.HAStorage
	}
	for forward := range fsm.Forwards.All(view) {
		i := fsm.Instances.Get(view, forward.VMID)
		if forward.Address != "" && i != nil && i.Owner == f.node.Name && i.Guard != "" && i.State != api.InstanceStopped {
			u.NeedsAgent = true
		}
	}
}

// wanted is what the node's row should say.
func (f *follower) wanted(view *fsm.View, self *api.Node, out answer) api.PeerLease {
	if !fsm.PeerLeasesOn(view) {
		return api.PeerLease{}
	}
	wanted := api.PeerLease{Port: out.Port, Problem: f.problem(out), Detail: api.CleanText(out.Error, api.TextLengthMax)}
	if wanted.Problem != "" || self.Witness {
		return wanted
	}
	reachable := map[string]time.Time{}
	for n := range fsm.Nodes.All(view) {
		if !n.Voter || len(wanted.Guarantors) == api.GuarantorsMax {
			continue
		}
		wanted.Guarantors = append(wanted.Guarantors, n.ID)
		last, known := f.reachable[n.ID]
		if !known || n.Lease != api.NodeLive || n.Unheard || n.PeerLease.Port == 0 || slices.Contains(out.Promising, n.ID) {
			last = time.Now()
		}
		reachable[n.ID] = last
		if time.Since(last) > unreachableAfter {
			wanted.Unreachable = append(wanted.Unreachable, n.Name)
		}
	}
	f.reachable = reachable
	slices.Sort(wanted.Guarantors)
	return wanted
}

func (f *follower) problem(out answer) string {
	switch {
	case out.fromSupervisor && out.Port != 0:
		return ""
	case out.fromSupervisor, out.Session == 0:
		return api.PeerPortFailed
	case f.supervisor == nil:
		return api.PeerNoSupervisor
	}
	if status, _ := f.supervisor.Status(); status.Watchdog != (supervisor.Watchdog{}) {
		return api.PeerOldSupervisor
	}
	return api.PeerNoSupervisor
}

func (f *follower) report(ctx context.Context, self *api.Node, wanted api.PeerLease) error {
	in := fsm.PeerLeaseReport{Node: self.Name, Epoch: self.Epoch, PeerLease: wanted}
	if !slices.Equal(wanted.Guarantors, self.PeerLease.Guarantors) {
		out, err := f.link.call(peernet.Request{Suspend: true})
		if err != nil {
			return err
		}
		in.Seq = out.Seq
		if in.Seq == 0 { // another process has the lock, and may still use the guarantors
			in.PeerLease.Guarantors = self.PeerLease.Guarantors
		}
	}
	if in.PeerLease.Equal(&self.PeerLease) {
		return nil
	}
	entry := fsm.ReportPeerLease.Entry(in)
	entry.By = "node:" + self.Name
	outcome, err := f.node.Cluster.Propose(ctx, entry)
	if outcome.Err != nil {
		return outcome.Err
	}
	return err
}
