package fsm

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// WatchdogCorrection is the body of node.correct_watchdog.
type WatchdogCorrection struct {
	Node   string        `json:"node"`
	Epoch  uint64        `json:"epoch"`
	Reset  time.Duration `json:"reset_ns,omitzero"`  // after the last pet
	Expiry time.Duration `json:"expiry_ns,omitzero"` // that is safe with that reset
	// Problem, if set, says that the device never resets the host. Its VMs then fail over only once it is confirmed off.
	Problem string `json:"problem,omitzero"`
}

// CorrectWatchdog records that a watchdog is worse than its node has registered. Unlike a new epoch, it spares the node's guests.
// It can only make the leader wait longer, so a late one does no harm.
var CorrectWatchdog = transition("node.correct_watchdog", Nodes, func(tx *Tx, in WatchdogCorrection) (*api.Node, *api.Error) {
	if in.Problem != "" {
		return voidWatchdog(tx, in)
	}
	have, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	times := TimesOf(have)
	if in.Expiry <= times.Expiry {
		return nil, api.Errorf(api.CodeConflict, "already has an expiry of %s", times.Expiry).On(api.KindNode, in.Node)
	}
	n := *have
	n.Failover = api.FailoverTimes{Renew: times.Renew, Lease: times.Lease, Watchdog: in.Reset, Expiry: in.Expiry,
		Warning: have.Failover.Warning}
	if err := TimesOf(&n).Check(); err != nil {
		return nil, api.Invalid("expiry_ns", "is not safe: %v", err).On(api.KindNode, in.Node)
	}
	return Nodes.put(tx, n), nil
}).forAgents().from(Version6)

func voidWatchdog(tx *Tx, in WatchdogCorrection) (*api.Node, *api.Error) {
	demoted, err := demoteNode(tx, NodeDemote{Node: in.Node, Epoch: in.Epoch, Reason: in.Problem})
	if err != nil {
		return nil, err
	}
	n, times := *demoted, TimesOf(demoted)
	n.Failover = api.FailoverTimes{Profile: n.Failover.Profile, Renew: times.Renew, Lease: times.Lease, Expiry: times.Expiry}
	return Nodes.put(tx, n), nil
}

// NodeRetime is the body of node.retime.
type NodeRetime struct {
	Node     string            `json:"node"`
	Epoch    uint64            `json:"epoch"`
	Seq      uint64            `json:"seq"` // the time at which the node's supervisor said that these timings are enough for it
	Failover api.FailoverTimes `json:"failover"`
}

// RetimeNode changes the timings of a node within its epoch. It is also a renewal, so it voids every expiry and consent that
// was based on the former timings, and a later renewal voids it.
var RetimeNode = transition("node.retime", Nodes, func(tx *Tx, in NodeRetime) (*api.Node, *api.Error) {
	have, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	if have.Guard(api.HALease) == "" || in.Failover == (api.FailoverTimes{}) {
		return nil, api.Errorf(api.CodeConflict, "can change its timings only with watchdog fencing").On(api.KindNode, in.Node)
	}
	n := *have
	if n.Failover, err = failoverTimes(NodeRegister{Failover: in.Failover, HostClass: have.Class()}); err != nil {
		return nil, err.On(api.KindNode, in.Node)
	}
	if err := renewLease(tx, in.Node, in.Seq); err != nil {
		return nil, err
	}
	return Nodes.put(tx, n), nil
}).forAgents().from(Version7)

// EffectiveGuard is the guard on which a failover of an instance may rely. A lease does not count without a watchdog.
func EffectiveGuard(r Reader, i *api.Instance) string {
	if i.Guard != api.HALease || r.ClusterVersion() < Version6 {
		return i.Guard
	}
	if n := Nodes.Get(r, i.Owner); n != nil && n.Guard(api.HALease) == "" && TimesOf(n).Watchdog == 0 {
		return ""
	}
	return i.Guard
}

// dropVoidGuards runs only when a lease expires, because until then the agent needs the guard to tell its supervisor of migrations.
func dropVoidGuards(tx *Tx, node string) {
	for _, have := range slices.Collect(Instances.By(tx, "owner", node)) {
		if EffectiveGuard(tx, have) != have.Guard {
			i := *have
			i.Guard = ""
			Instances.put(tx, i)
		}
	}
}

// HASetup is the body of cluster.setup_ha.
type HASetup struct {
	Task string         `json:"task"`
	Args api.UpdateArgs `json:"args"` // without nodes, there is no task
}

// SetUpHA turns peer leases on, and starts the update that sets up fencing on the hosts.
var SetUpHA = effect("cluster.setup_ha", func(tx *Tx, in HASetup) *api.Error {
	if have := Configs.Get(tx, api.ConfigName); have != nil && !PeerLeasesOn(tx) {
		config := *have
		config.PeerLeases = new(true)
		Configs.put(tx, config)
	}
	if len(in.Args.Nodes) == 0 {
		return nil
	}
	_, err := submitTask(tx, TaskSubmit{Name: in.Task, Verb: api.TaskUpdate, Args: encodeArgs(in.Args)})
	return err
}).forUsers().from(Version6)

// UpdateStopped reports whether an update of packages has stopped at a node. Other work would hide that, and uncordon the node.
func UpdateStopped(r Reader, node string) bool {
	u := NodeUpdates.Get(r, node)
	return u != nil && u.Error != "" && (u.Scope == "" || u.Scope == api.UpdateScopeDebvisor)
}

// RunsLeasedVMs reports whether a restart of the node's supervisor would kill a guest.
func RunsLeasedVMs(r Reader, node string) bool {
	for i := range Instances.By(r, "owner", node) {
		if i.Guard == api.HALease && i.State != api.InstanceStopped {
			return true
		}
	}
	for i := range Instances.By(r, "arriving", node) {
		if i.Migration.Guard == api.HALease {
			return true
		}
	}
	return false
}
