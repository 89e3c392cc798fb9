package httpd

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// overlookPause is how old what overlook remembers may be: many panels ask at
// the same moment, when something has changed.
const overlookPause = time.Second

// overlook remembers what the tables say of the cluster as a whole.
type overlook struct {
	mu         sync.Mutex // guards below
	index      uint64
	at         time.Time
	attention  []api.Attention
	allocation api.Allocation
	guests     map[string]nodeGuests
}

// nodeGuests counts the VMs of one node, by its last reports.
type nodeGuests struct{ all, running int }

func (o *overlook) of(view *fsm.View) ([]api.Attention, api.Allocation, map[string]nodeGuests) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.index != view.Index() && time.Since(o.at) > overlookPause {
		o.allocation, o.guests = allocationOf(view)
		o.attention = slices.Concat(failoverOff(view), vmsInTrouble(view), lostVolumes(view), poolsInTrouble(view), endingSoon(view))
		o.index, o.at = view.Index(), time.Now()
	}
	return o.attention, o.allocation, o.guests
}

// overview adds what needs attention, as far as the caller may see it, and what
// is given away. It comes from this node's own state: without a leader, too.
func (x *exchange) overview(s *api.ClusterStatus) {
	rows, allocation, guests := x.s.overlook.of(x.s.cfg.Cluster.State().Read())
	s.Allocation = allocation
	for i := range s.Members {
		if m := &s.Members[i]; m.Unreachable() {
			s.Allocation.VMsRunning -= guests[m.Name].running
			s.Allocation.VMsUnknown += guests[m.Name].all
		}
	}
	all := append(membersInTrouble(s, guests), rows...)
	all = slices.DeleteFunc(all, func(a api.Attention) bool {
		return a.Kind != authz.KindCluster && !x.maySee(a.Kind, tenantOfKey(a.Object)) && x.allowed(authz.Read, a.Kind, tenantOfKey(a.Object), nameOfKey(a.Object)) != nil
	})
	slices.SortStableFunc(all, func(a, b api.Attention) int { return strings.Compare(a.Level, b.Level) }) // error, warning
	s.Attention = all[:min(len(all), api.AttentionMax)]
	s.AttentionMore = len(all) - len(s.Attention)
}

func membersInTrouble(s *api.ClusterStatus, guests map[string]nodeGuests) (out []api.Attention) {
	if s.Leader == "" {
		out = append(out, api.Attention{Level: api.NoticeError, Kind: authz.KindCluster,
			Text: "the cluster has no leader, so changes are not possible", Next: "start a majority of the voters, then run: debvisor doctor"})
	}
	for _, m := range s.Members {
		if !m.Healthy && m.Reason != "" {
			text := "node " + m.Name + ": " + m.Reason
			if n := guests[m.Name].running; n > 0 && m.Unreachable() {
				text += fmt.Sprintf("; VMs that ran there: %d", n)
			}
			out = append(out, api.Attention{Level: api.NoticeError, Kind: api.KindNode, Object: m.Name, Text: text, Next: "run: debvisor why node/" +
				m.Name})
		}
	}
	if len(s.Members) < 2 || len(s.Survival) == 0 {
		return out
	}
	warn := func(text, next string) {
		out = append(out, api.Attention{Level: api.NoticeWarning, Kind: authz.KindCluster, Text: text, Next: next})
	}
	one := s.Survival[:1]
	if !one[0].Quorum {
		warn("quorum is "+api.QuorumText(one), "bring the missing voters back online, or add nodes until there are three voters")
	}
	if one[0].NoRoom > 0 {
		warn(api.CapacityText(one), "add a node, or stop some VMs")
	}
	return out
}

func lostVolumes(view *fsm.View) (out []api.Attention) {
	for r := range fsm.Replicas.All(view) {
		if r.Kind == api.KindVolume && r.State == api.ReplicaLost {
			out = append(out, api.Attention{Level: api.NoticeError, Kind: api.KindVolume, Object: r.Of,
				Text: "volume " + r.Of + " is lost: " + r.Reason})
		}
	}
	return out
}

func failoverOff(view *fsm.View) []api.Attention {
	why := fsm.FailoverOff(view)
	if why == "" {
		return nil
	}
	return []api.Attention{{Level: api.NoticeWarning, Kind: authz.KindCluster, Text: "HA failover is disabled: " + why +
		". VMs on a failed node are not restarted", Next: "enable it: debvisor cluster arm"}}
}

// vmsInTrouble are those that should run and do not.
func vmsInTrouble(view *fsm.View) (out []api.Attention) {
	for i := range fsm.Instances.All(view) {
		vm := fsm.VMs.Get(view, i.VM)
		if vm == nil || !vm.On() || i.Recovery == nil && i.State != api.InstanceFailed && (i.State != api.InstancePending || i.Decision == nil) {
			continue // it runs, or the leader has yet to look at it
		}
		a := api.Attention{Level: api.NoticeError, Kind: api.KindVM, Object: i.VM, Text: "vm " + i.VM + " is not running",
			Next: "run: debvisor why vm/" + vm.Name}
		if why := i.Reason; why != "" {
			a.Text += ": " + why
		} else if i.Decision != nil {
			a.Text += ": " + i.Decision.Summary
		}
		out = append(out, a)
	}
	return out
}

func poolsInTrouble(view *fsm.View) (out []api.Attention) {
	seen := map[string]bool{}
	for n := range fsm.Nodes.All(view) {
		for _, p := range n.Pools {
			pool := fsm.Pools.Get(view, p.Pool)
			if pool == nil || p.Warning == "" && p.Reason == "" || pool.SeenByAll() && seen[p.Pool] {
				continue
			}
			seen[p.Pool] = true
			a := api.Attention{Level: api.NoticeWarning, Kind: api.KindPool, Object: p.Pool, Text: fmt.Sprintf("pool %s on %s is %s", p.Pool, n.Name,
				p.Warning), Next: "run: debvisor pool stats " + p.Pool}
			if p.Reason != "" {
				a.Level, a.Text = api.NoticeError, fmt.Sprintf("pool %s on %s is unavailable: %s", p.Pool, n.Name, p.Reason)
			}
			out = append(out, a)
		}
	}
	return out
}

// endingSoon are the cluster's own keys and certificates that end.
func endingSoon(view *fsm.View) (out []api.Attention) {
	for _, n := range slices.Concat(endingKeys(view), endingCertificates(view)) {
		if now := view.Time(); !n.Time.After(now) && (n.to == "" || n.public) {
			out = append(out, api.Attention{Level: n.Level, Kind: n.Kind, Object: n.Object, Text: n.Text, Next: n.Next})
		}
	}
	return out
}

func allocationOf(view *fsm.View) (a api.Allocation, guests map[string]nodeGuests) {
	once, guests := map[string]api.PoolStatus{}, map[string]nodeGuests{}
	store := func(p api.PoolStatus) {
		a.StorageBytes += p.TotalBytes
		a.StorageUsedBytes += max(0, p.TotalBytes-p.FreeBytes)
	}
	for n := range fsm.Nodes.All(view) {
		if n.Lease != api.NodeLive || n.Witness {
			continue
		}
		a.CPUs += n.Capacity.CPUs
		a.MemoryBytes += n.Capacity.MemoryBytes
		for _, p := range n.Pools {
			if pool := fsm.Pools.Get(view, p.Pool); pool != nil && !pool.SeenByAll() {
				store(p)
			} else if pool != nil && p.TotalBytes > once[p.Pool].TotalBytes { // a node that cannot reach it sees nothing
				once[p.Pool] = p
			}
		}
	}
	for _, p := range once {
		store(p)
	}
	a.VMs = fsm.VMs.Len(view)
	for i := range fsm.Instances.All(view) {
		vm := fsm.VMs.Get(view, i.VM)
		if vm == nil || i.Owner == "" {
			continue
		}
		there := guests[i.Owner]
		there.all++
		if vm.On() {
			a.CPUsGiven += vm.CPUs
			a.MemoryGivenBytes += vm.MemoryBytes
		}
		if vm.On() && i.State == api.InstanceRunning {
			a.VMsRunning++
			there.running++
		}
		guests[i.Owner] = there
	}
	return a, guests
}
