package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// NodeJoin is what a new member says of itself, and the body of node.join.
type NodeJoin struct {
	ID        string `json:"id"` // random, from its data directory
	Name      string `json:"name"`
	Address   string `json:"address"`
	Zone      string `json:"zone,omitzero"`
	Witness   bool   `json:"witness,omitzero"`
	TokenHash string `json:"token_hash,omitzero"` // of the token that admits it
}

// JoinNode admits a node and consumes its token.
var JoinNode = transition("node.join", Nodes, func(tx *Tx, in NodeJoin) (*api.Node, *api.Error) {
	token := first(JoinTokens.By(tx, "hash", in.TokenHash))
	const next = "make a new one with: debvisor node token"
	if in.TokenHash == "" || token == nil {
		return nil, api.Errorf(api.CodeForbidden, "the join token is unknown or was used").Do(next)
	}
	if !tx.Time.Before(token.Expires) {
		return nil, api.Errorf(api.CodeForbidden, "the join token has expired").Do(next)
	}
	if token.Witness && !in.Witness {
		return nil, api.Errorf(api.CodeForbidden, "the join token admits a witness only").Do(next)
	}
	node, err := addNode(tx, in)
	if err != nil {
		return nil, err
	}
	JoinTokens.delete(tx, token.Name)
	return node, nil
})

func addNode(tx *Tx, in NodeJoin) (*api.Node, *api.Error) {
	n := api.Node{Meta: api.Meta{ID: in.ID, Name: in.Name}, Address: in.Address, Zone: in.Zone, Witness: in.Witness, Lease: api.NodeFenced}
	if err := n.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindNode, in.Name)
	}
	if !api.IsUUID(in.ID) {
		return nil, api.Invalid("id", "is %q", in.ID).On(api.KindNode, in.Name).Allow("a UUID")
	}
	if Nodes.Get(tx, in.Name) != nil {
		return nil, api.Errorf(api.CodeConflict, "a node of this name is a member").On(api.KindNode, in.Name).Do("choose another name, or remove the old node first")
	}
	if first(Nodes.By(tx, "id_of", in.ID)) != nil || RemovedNodes.Get(tx, in.ID) != nil {
		return nil, api.Errorf(api.CodeConflict, "its identity is or was a member").On(api.KindNode, in.Name).Do("%s", rejoinAdvice(tx))
	}
	if Nodes.Len(tx) >= api.NodesMax {
		return nil, api.Errorf(api.CodeLimit, "the cluster has %d nodes", api.NodesMax).Allow("at most %d", api.NodesMax)
	}
	added := Nodes.put(tx, n)
	awaitNewMember(tx)
	return added, nil
}

// liveNode finds a node whose lease holds at that epoch.
func liveNode(tx *Tx, name string, epoch uint64) (*api.Node, *api.Error) {
	n := Nodes.Get(tx, name)
	if n == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, name)
	}
	if n.Lease != api.NodeLive || n.Epoch != epoch {
		return nil, api.Errorf(api.CodeConflict, "is %s at epoch %d, not live at %d", n.Lease, n.Epoch, epoch).On(api.KindNode, name)
	}
	return n, nil
}

// NodeRegister is the body of node.register.
type NodeRegister struct {
	ID             string `json:"id"`
	PrevEpoch      uint64 `json:"prev_epoch"`
	Nonce          string `json:"nonce"` // random, so that two processes of one identity see each other
	Address        string `json:"address"`
	Version        string `json:"version,omitzero"`
	ClusterVersion uint32 `json:"cluster_version,omitzero"`
	Witness        bool   `json:"witness,omitzero"` // it votes and runs no guests; only before its first epoch can a node become that
	HostClass      string `json:"host_class,omitzero"`
	HostClassText  string `json:"host_class_reason,omitzero"`

	Failover api.FailoverTimes `json:"failover,omitzero"` // none: those of the default profile

	BootID string `json:"boot_id,omitzero" since:"4"` // changes when the host boots
}

// RegisterNode begins a new epoch of a node. It is accepted only by one that
// knows the epoch before, so that of two processes with one identity one loses.
var RegisterNode = transition("node.register", Nodes, func(tx *Tx, in NodeRegister) (*api.Node, *api.Error) {
	have, err := nodeByID(tx, in.ID)
	if err != nil {
		return nil, err
	}
	if have.Epoch != in.PrevEpoch {
		return nil, api.Errorf(api.CodeConflict, "is at epoch %d, not %d", have.Epoch, in.PrevEpoch).On(api.KindNode, have.Name).
			Do("make sure that only one machine runs with this identity")
	}
	if in.Witness && !have.Witness && have.Epoch > 0 {
		return nil, api.Invalid("witness", "is true, and the node has been one that runs guests").On(api.KindNode, have.Name).
			Do("%s", witnessAdvice(tx))
	}
	if err := checkNoRevocation(tx, have); err != nil {
		return nil, err
	}
	class, err := hostClass(in)
	if err != nil {
		return nil, err.On(api.KindNode, have.Name)
	}
	times, err := failoverTimes(in)
	if err != nil {
		return nil, err.On(api.KindNode, have.Name)
	}
	n := *have
	n.Witness, n.Failover = have.Witness || in.Witness, times
	// What it had under a lease is gone from the machine before it registers.
	recoverFrom(tx, have, "its host "+n.Name+tx.worded(" began anew", " restarted"), guardedByStorage)
	if fences(n.Pools) { // it does not report what is known of them already
		class = api.ClassWithStorage(class, true)
	}
	n.HostClass, n.HostClassText = class, api.CleanText(in.HostClassText, api.TextLengthMax)
	n.Epoch, n.Lease, n.RegisteredAt, n.Lost = have.Epoch+1, api.NodeLive, tx.Time, false
	n.ConfirmedOff = false
	n.PeerLease.Guarantors = nil
	n.PeerLease.Unreachable = nil
	n.Absence = nil
	n.Pools = uncheckedMounts(n.Pools)
	n.Address, n.Version, n.ClusterVersion = in.Address, api.CleanText(in.Version, api.NameLengthMax), in.ClusterVersion
	if err := n.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindNode, n.Name)
	}
	noteBoot(tx, n.Name, in.BootID)
	Leases.put(tx, api.NodeLease{Meta: api.Meta{Name: n.Name}, Epoch: n.Epoch})
	return Nodes.put(tx, n), nil
}).forAgents()

func nodeByID(tx *Tx, id string) (*api.Node, *api.Error) {
	if removed := RemovedNodes.Get(tx, id); removed != nil {
		return nil, api.Errorf(api.CodeForbidden, "was removed from the cluster: %s", removed.Reason).On(api.KindNode, removed.Node).
			Do("%s", rejoinAdvice(tx))
	}
	if n := first(Nodes.By(tx, "id_of", id)); n != nil {
		return n, nil
	}
	return nil, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, id)
}

// Renewal is one node's renewal of its lease.
type Renewal struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
}

// Renewals is the body of node.renew: those of all nodes in one entry.
type Renewals struct {
	Renewals []Renewal `json:"renewals"`
}

// RenewNodes renews the leases it names; those of a fenced node, a former
// epoch or an old sequence number are passed over. The rows of Leases tell
// which held.
var RenewNodes = effect("node.renew", func(tx *Tx, in Renewals) *api.Error {
	for _, r := range in.Renewals {
		if _, err := liveNode(tx, r.Node, r.Epoch); err != nil {
			continue
		}
		if l := Leases.Get(tx, r.Node); l != nil && l.Epoch == r.Epoch && r.Seq > l.Seq {
			renewed := *l
			renewed.Seq = r.Seq
			Leases.put(tx, renewed)
		}
	}
	return nil
}).asDigest()

// FailoverOff is why no node is given up that is not heard; empty: they are.
func FailoverOff(r Reader) string {
	if ActiveClusterShutdown(r) != nil {
		return "the cluster is shut down"
	}
	if c := Configs.Get(r, api.ConfigName); c != nil {
		return c.FailoverOff
	}
	return ""
}

// NodeExpire is the body of node.expire.
type NodeExpire struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`

	// Consents are those of the node's guarantors, if it has any. The pointer keeps this type comparable.
	Consents *[]Consent `json:"consents,omitzero" since:"6"`
}

// ExpireNode fences a node of which nothing was heard since that renewal. What
// it had under a guard waits for a new place.
var ExpireNode = transition("node.expire", Nodes, func(tx *Tx, in NodeExpire) (*api.Node, *api.Error) {
	have, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	if l := Leases.Get(tx, in.Node); l == nil || l.Seq != in.Seq {
		return nil, api.Errorf(api.CodeConflict, "has renewed its lease since").On(api.KindNode, in.Node)
	}
	if why := FailoverOff(tx); why != "" {
		return nil, api.Errorf(api.CodeConflict, "is not given up: failover is off: %s", why).On(api.KindNode, in.Node)
	}
	var consents []Consent
	if in.Consents != nil {
		consents = *in.Consents
	}
	if !Consented(tx, have, in.Seq, consents) {
		return nil, api.Errorf(api.CodeConflict, "may still have a peer lease: too few of its guarantors consent").On(api.KindNode, in.Node)
	}
	n := *have
	n.Lease, n.Lost = api.NodeFenced, true
	if offSinceShutdown(tx, n.Name) {
		noteShutdown(tx, &n)
	}
	dropVoidGuards(tx, n.Name)
	recoverFrom(tx, &n, "its host "+n.Name+" was lost", nil)
	return Nodes.put(tx, n), nil
})

// NodeConfirmOff is the body of node.confirm_off.
type NodeConfirmOff struct {
	Node   string `json:"node"`
	Epoch  uint64 `json:"epoch"`        // that the operator saw
	Seq    uint64 `json:"seq,omitzero"` // of its last renewal when the operator looked, if it was live
	Reason string `json:"reason,omitzero"`
	Task   string `json:"task,omitzero"` // of verb node.power, whose board has said so; empty: an operator says it
}

// ConfirmOffNode says that the machine has no power: the node is fenced, and
// everything that it owned waits for a new place. A node that has renewed its
// lease since somebody looked, or registered again, is on.
var ConfirmOffNode = transition("node.confirm_off", Nodes, func(tx *Tx, in NodeConfirmOff) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, in.Node)
	}
	if have.Epoch != in.Epoch {
		return nil, api.Errorf(api.CodeConflict, "has registered again: it is on").On(api.KindNode, in.Node).Do("look at it again")
	}
	if l := Leases.Get(tx, in.Node); have.Lease == api.NodeLive && l != nil && l.Seq != in.Seq {
		return nil, api.Errorf(api.CodeConflict, "has renewed its lease since: it is on").On(api.KindNode, in.Node).
			Do("look at it again")
	}
	reason := "its host " + have.Name + " is off"
	if in.Task != "" {
		said, err := offByBoard(tx, in)
		if err != nil {
			return nil, err.On(api.KindNode, in.Node)
		}
		reason += said
	} else {
		forgetShutdown(tx, in.Node)
	}
	n := *have
	n.Lease, n.Lost = api.NodeFenced, false
	n.ConfirmedOff = tx.ClusterVersion() >= Version6
	n.Absence = nil
	endArrivals(tx, n.Name)
	disown(tx, &n, reason, true)
	shutOut(tx, n.Name)
	releaseSANsOf(tx, n.Name)
	return Nodes.put(tx, n), nil
}).forUsers()

// disown takes every instance from its owner. The instances of deleted VMs go.
// With arrivals, one that migrates keeps its owner until the destination is
// known to have let go of it as well.
func disown(tx *Tx, n *api.Node, reason string, arrivals bool) {
	var owned []api.Instance
	for i := range Instances.By(tx, "owner", n.Name) {
		owned = append(owned, *i)
	}
	for _, i := range owned {
		if i.Migration != nil && arrivals {
			m := *i.Migration
			m.FromOff, m.Unfenced = true, false
			i.Migration, i.Reason = &m, reason
			Instances.put(tx, i)
			continue
		}
		if first(VMs.By(tx, "id_of", i.Name)) == nil {
			Instances.delete(tx, i.Name)
			continue
		}
		after := ownerless(i, reason)
		after.Recovery = &api.Recovery{From: n.Name, FromEpoch: n.Epoch, Since: tx.Time}
		loseMemory(tx, i.Name, n.Name)
		Instances.put(tx, after)
	}
}

// NodeSchedule is the body of node.schedule. A nil Labels leaves them.
type NodeSchedule struct {
	Node          string            `json:"node"`
	Unschedulable bool              `json:"unschedulable"`
	Labels        map[string]string `json:"labels,omitzero"`
	Maintenance   string            `json:"maintenance,omitzero"` // goes with unschedulable
}

// ScheduleNode sets what users may set of a node.
var ScheduleNode = transition("node.schedule", Nodes, func(tx *Tx, in NodeSchedule) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, in.Node)
	}
	n := *have
	if in.Maintenance != "" && !in.Unschedulable {
		return nil, api.Invalid("maintenance", "goes with unschedulable only").On(api.KindNode, in.Node)
	}
	n.Unschedulable, n.Maintenance = in.Unschedulable, in.Maintenance
	if in.Labels != nil {
		n.Labels = in.Labels
	}
	if err := n.Validate(); err != nil {
		return nil, api.AsError(err).OnMissing(api.KindNode, in.Node)
	}
	return Nodes.put(tx, n), nil
}).forUsers()

// NodeVoter is the body of node.voter.
type NodeVoter struct {
	Node    string `json:"node"`
	Voter   bool   `json:"voter"`
	Unheard bool   `json:"unheard,omitzero"`
}

// SetVoter records that the node counts in consensus, and whether that can count on it.
var SetVoter = transition("node.voter", Nodes, func(tx *Tx, in NodeVoter) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, in.Node)
	}
	n := *have
	n.Voter, n.Unheard = in.Voter, in.Voter && in.Unheard
	return Nodes.put(tx, n), nil
})

// NodeRemove is the body of node.remove.
type NodeRemove struct {
	Node   string `json:"node"`
	Reason string `json:"reason,omitzero"`
	Force  bool   `json:"force,omitzero"` // although it has the only copy of a volume or image, or a VM migrates to it
}

// RemovedNodesMax is how many removed nodes are remembered.
const RemovedNodesMax = 4096

// RemoveNode ends a membership for good. The identity may not come back.
var RemoveNode = effect("node.remove", func(tx *Tx, in NodeRemove) *api.Error {
	n := Nodes.Get(tx, in.Node)
	if n == nil {
		return api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, in.Node)
	}
	if Nodes.Len(tx) == 1 {
		return api.Errorf(api.CodeConflict, "is the last node").On(api.KindNode, in.Node)
	}
	for i := range Instances.By(tx, "owner", in.Node) {
		if i.Migration != nil {
			return api.Errorf(api.CodeConflict, "vm %s migrates from it to %s", i.VM, i.Migration.To).On(api.KindNode, in.Node).
				Do("wait until the migration has ended; "+
					"if the machine is off for good, confirm that first: debvisor node confirm-off %s", in.Node).
				Naming(api.KindVM, i.VM)
		}
		if err := ownsStopped(tx, n, i); err != nil {
			return err
		}
		return api.Errorf(api.CodeConflict, "owns vm %s", i.VM).On(api.KindNode, in.Node).
			Do("delete or move its VMs first; if the machine is off for good, confirm that first: %s",
				cmdline.New("node confirm-off %s", in.Node)).
			Naming(api.KindVM, i.VM)
	}
	for i := range Instances.By(tx, "unfenced", in.Node) {
		return api.Errorf(api.CodeConflict, "may still run vm %s: its storage has yet to shut the node out", i.VM).On(api.KindNode, in.Node).
			Do("wait until it has; if the machine is off, confirm that first: %s", cmdline.New("node confirm-off %s", in.Node)).
			Naming(api.KindVM, i.VM)
	}
	if err := checkLeftSANs(tx, in.Node); err != nil {
		return err
	}
	if len(n.UnconfirmedWrites) > 0 && !n.ConfirmedOff {
		return api.Errorf(api.CodeConflict, "has writes that its shared storage has not confirmed").On(api.KindNode, in.Node).
			Do("reconnect it to the storage; if the machine is off, confirm that first: %s", cmdline.New("node confirm-off %s", in.Node))
	}
	if err := canDecideWithout(tx, n); err != nil {
		return err
	}
	if err := evacuateStandbys(tx, in.Node, in.Force); err != nil {
		return err
	}
	if !in.Force {
		for i := range Instances.By(tx, "arriving", in.Node) {
			return api.Errorf(api.CodeConflict, "vm %s migrates to it", i.VM).On(api.KindNode, in.Node).
				Do("wait until the migration has ended, or cancel it").
				Naming(api.KindVM, i.VM)
		}
		for r := range Replicas.By(tx, "node", in.Node) {
			alreadyLost := r.State == api.ReplicaLost && tx.ClusterVersion() >= Version6 // its row and any file stay as they are
			if r.Kind == api.KindVolume && !r.Delete && !r.Trashed && !alreadyLost && heir(tx, r) == "" {
				return api.Errorf(api.CodeConflict, "holds volume %s", r.Of).On(api.KindNode, in.Node).
					Do("delete or move its volumes first; if they are lost anyway, repeat with force").Naming(api.KindVolume, r.Of).
					Unless("force", "delete or move its volumes first, unless they are already lost")
			}
		}
	}
	if !in.Force && tx.ClusterVersion() >= VersionImageCopies {
		if err := CheckImagesRemain(tx, in.Node); err != nil {
			return err
		}
	}
	if err := checkUnused(tx, api.KindNode, in.Node); err != nil {
		return err.On(api.KindNode, in.Node)
	}
	reason := in.Reason
	if reason == "" {
		reason = "removed by an operator"
	}
	purgeNode(tx, in.Node)
	return removeNode(tx, in.Node, reason, false)
}).forUsers()

// canDecideWithout refuses to remove a node if those that are left could decide nothing any
// more. One that was removed counts among the voters until the leader has taken it out.
func canDecideWithout(tx *Tx, n *api.Node) *api.Error {
	if !n.Voter {
		return nil
	}
	all, heard, leaving := 1, 0, ""
	for other := range Nodes.All(tx) {
		if other.Name == n.Name || !other.Voter {
			continue
		}
		all++
		if !other.Unheard {
			heard++
		}
	}
	for r := range RemovedNodes.All(tx) {
		if r.Votes {
			all, leaving = all+1, r.Node
		}
	}
	switch {
	case heard > all/2:
		return nil
	case leaving != "":
		return api.Errorf(api.CodeConflict, "still has to vote: node %s was removed a moment ago", leaving).On(api.KindNode, n.Name).Do("repeat it in some seconds")
	case all == 1:
		return api.Errorf(api.CodeConflict, "is the only node that votes").On(api.KindNode, n.Name).Do("let more nodes join, so that three vote")
	}
	return api.Errorf(api.CodeConflict, "%d of %d nodes that vote are heard besides it, and could decide nothing alone", heard, all).On(api.KindNode, n.Name).
		Do("repeat it in some seconds; if that stays so, bring one back, or remove one that is gone for good first")
}

// NodeRetire is the body of node.retire.
type NodeRetire struct {
	ID string `json:"id"` // of the node
}

// RetireNode records that a removed node votes no more.
var RetireNode = transition("node.retire", RemovedNodes, func(tx *Tx, in NodeRetire) (*api.RemovedNode, *api.Error) {
	have := RemovedNodes.Get(tx, in.ID)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "was not removed").On(api.KindNode, in.ID)
	}
	r := *have
	r.Votes = false
	return RemovedNodes.put(tx, r), nil
})

func removeNode(tx *Tx, name, reason string, keepBoard bool) *api.Error {
	n := Nodes.Get(tx, name)
	endArrivals(tx, name)
	disown(tx, n, "its host "+name+" was removed", false)
	shutOut(tx, name)
	held := slices.Collect(Replicas.By(tx, "node", name))
	loseReplicas(tx, name)
	if RemovedNodes.Len(tx) >= RemovedNodesMax {
		return api.Errorf(api.CodeLimit, "%d removed nodes are remembered", RemovedNodesMax)
	}
	removed := api.RemovedNode{Meta: api.Meta{Name: n.ID}, Node: name, Reason: reason, By: tx.By, Votes: n.Voter}
	removed.ConfirmedOff = n.ConfirmedOff
	if err := removed.Validate(); err != nil {
		return api.AsError(err)
	}
	RemovedNodes.put(tx, removed)
	for _, r := range held {
		if r.Delete && first(Replicas.By(tx, "of_id", r.OfID)) == nil {
			rememberDeleted(tx, r)
		}
	}
	Nodes.delete(tx, name)
	Leases.delete(tx, name)
	DeviceInventories.delete(tx, name)
	if !keepBoard && Boards.Get(tx, name) != nil {
		Boards.delete(tx, name)
	}
	deleteHostNetwork(tx, name)
	forgetUpdates(tx, name)
	forgetBoot(tx, name)
	deletePluginStates(tx, "", name)
	return nil
}
