package httpd

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// overlookPause is how old what overlook remembers may be: many panels ask at
// the same moment, when something has changed.
const overlookPause = time.Second

// overlook remembers what the tables say of the cluster as a whole.
type overlook struct {
	mu         sync.Mutex // guards below
	leader     string
	members    []api.Member
	at         time.Time
	failing    []*service.Condition
	allocation api.Allocation
	guests     map[string]nodeGuests
}

// nodeGuests counts the VMs of one node, by its last reports.
type nodeGuests struct{ all, running int }

func (o *overlook) of(s *Server, status *api.ClusterStatus) ([]*service.Condition, api.Allocation, map[string]nodeGuests) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leader == status.Leader && slices.EqualFunc(o.members, status.Members, sameHealth) && time.Since(o.at) < overlookPause {
		return o.failing, o.allocation, o.guests
	}
	view := s.cfg.Cluster.State().Read()
	o.allocation, o.guests = allocationOf(view)
	o.failing = slices.DeleteFunc(s.services.Conditions(s.storedEvidence(view, status)), func(c *service.Condition) bool {
		return c.State != api.ConditionFailing || c.CausedBy != ""
	})
	o.leader = status.Leader
	o.members = slices.Clone(status.Members)
	o.at = time.Now()
	return o.failing, o.allocation, o.guests
}

func sameHealth(a, b api.Member) bool {
	return a.Name == b.Name && a.Healthy == b.Healthy && a.Silent == b.Silent
}

// overview adds what needs attention, as far as the caller may see it, and what
// is given away. It comes from this node's own state: without a leader, too.
func (x *exchange) overview(s *api.ClusterStatus) {
	failing, allocation, guests := x.s.overlook.of(x.s, s)
	s.Allocation = allocation
	for i := range s.Members {
		if m := &s.Members[i]; m.Unreachable() || s.Leader == "" {
			s.Allocation.VMsRunning -= guests[m.Name].running
			s.Allocation.VMsUnknown += guests[m.Name].all
		}
	}
	var all []api.Attention
	for _, c := range failing {
		if c.Code == api.EventQuorumLost || c.VisibleTo(caller{x}) {
			all = append(all, attentionOf(c.ShownTo(caller{x})))
		}
	}
	all = append(all, thinReserves(s)...)
	for _, a := range endingSoon(x.s.cfg.Cluster.State().Read()) {
		if x.sees(a.Kind, a.Object) {
			all = append(all, a)
		}
	}
	slices.SortStableFunc(all, func(a, b api.Attention) int { return strings.Compare(a.Level, b.Level) }) // error, warning
	s.Attention = all[:min(len(all), api.AttentionMax)]
	s.AttentionMore = len(all) - len(s.Attention)
}

// attentionOf calls a failing condition an error if something does not work now, and a warning if it is at risk.
func attentionOf(c *service.Condition) api.Attention {
	a := api.Attention{Level: api.NoticeWarning, Kind: c.Kind, Text: c.Reason, Next: c.AdviceText()}
	if c.Kind != authz.KindCluster {
		a.Object = c.Key()
	}
	if c.Severity == api.SeverityCritical || c.Code == api.EventVMDown || c.Code == api.EventNodeUnhealthy {
		a.Level = api.NoticeError
	}
	return a
}

// thinReserves warns of what the loss of one node would do.
func thinReserves(s *api.ClusterStatus) (out []api.Attention) {
	if len(s.Members) < 2 || len(s.Survival) == 0 || s.Leader == "" {
		return out
	}
	warn := func(text, next string) {
		out = append(out, api.Attention{Level: api.NoticeWarning, Kind: authz.KindCluster, Text: text, Next: next})
	}
	one := s.Survival[:1]
	if !one[0].Quorum {
		warn("quorum is "+api.QuorumText(one), "bring the missing voters back online, or add nodes until there are three voters")
	}
	if one[0].NoRoom+one[0].NoRoomLocal > 0 {
		warn(api.CapacityText(one), "add a node, or stop some VMs")
	}
	return out
}

// endingSoon are the cluster's own keys that end.
func endingSoon(view *fsm.View) (out []api.Attention) {
	for _, n := range endingKeys(view) {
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
		a.CPUsGiven += vm.CPUs // placement keeps the room of a stopped VM too
		a.MemoryGivenBytes += vm.MemoryBytes
		if vm.On() && i.State == api.InstanceRunning {
			a.VMsRunning++
			there.running++
		}
		guests[i.Owner] = there
	}
	return a, guests
}
