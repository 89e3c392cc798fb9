package fsm

import (
	"math"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// PeerLeaseReport is the body of node.peer_lease.
type PeerLeaseReport struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	// Seq makes the report a renewal, which a change of the guarantors must be. The node has stopped using the former ones by then.
	Seq       uint64        `json:"seq,omitzero"`
	PeerLease api.PeerLease `json:"peer_lease"`
}

// ReportPeerLease records a node's part in peer leases. Because new guarantors come with a renewal, the consents of the former ones
// no longer count, and the leader's wait covers their last promises.
var ReportPeerLease = transition("node.peer_lease", Nodes, func(tx *Tx, in PeerLeaseReport) (*api.Node, *api.Error) {
	have, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	next, err := checkPeerLease(in.PeerLease)
	if err != nil {
		return nil, err.On(api.KindNode, in.Node)
	}
	if !slices.Equal(have.PeerLease.Guarantors, next.Guarantors) {
		if err := renewLease(tx, in.Node, in.Seq); err != nil {
			return nil, err
		}
	}
	n := *have
	n.PeerLease = next
	return Nodes.put(tx, n), nil
}).forAgents().from(Version6)

// renewLease fails if a later renewal has committed.
func renewLease(tx *Tx, node string, seq uint64) *api.Error {
	lease := Leases.Get(tx, node)
	if lease == nil || seq <= lease.Seq {
		return errRenewedSince(node)
	}
	renewed := *lease
	renewed.Seq = seq
	Leases.put(tx, renewed)
	return nil
}

// PeerLeasesOn is the effective value of the setting peer_leases.
func PeerLeasesOn(r Reader) bool {
	if c := Configs.Get(r, api.ConfigName); c != nil && c.PeerLeases != nil {
		return *c.PeerLeases
	}
	return r.ClusterVersion() >= Version7
}

func checkPeerLease(p api.PeerLease) (api.PeerLease, *api.Error) {
	if p.Port < 0 || p.Port > math.MaxUint16 {
		return p, api.Invalid("port", "is %d", p.Port).Allow("0 to %d", math.MaxUint16)
	}
	for i, id := range p.Guarantors {
		if i >= api.GuarantorsMax || !api.IsUUID(id) || i > 0 && id <= p.Guarantors[i-1] {
			return p, api.Invalid("guarantors", "is not a list of node IDs").Allow("at most %d, sorted and distinct", api.GuarantorsMax)
		}
	}
	p.Unreachable = guarantorNames(p.Unreachable)
	p.Problem = api.CleanText(p.Problem, api.NameLengthMax)
	p.Detail = api.CleanText(p.Detail, api.TextLengthMax)
	return p, nil
}

func guarantorNames(in []string) (names []string) {
	for _, name := range in[:min(len(in), api.GuarantorsMax)] {
		names = append(names, api.CleanText(name, api.NameLengthMax))
	}
	return names
}

func errRenewedSince(node string) *api.Error {
	return api.Errorf(api.CodeConflict, "has renewed its lease since then").On(api.KindNode, node)
}

// Consent is a guarantor's word that it has not renewed a lease for its expiry time, and will not before a later renewal commits.
type Consent struct {
	By    string `json:"by"` // ID of the guarantor
	Epoch uint64 `json:"epoch"`
	Seq   uint64 `json:"seq"`
	// Off, if set, says that the guarantor was not asked: it has been confirmed off for the expiry time, as OffMark showed.
	Off uint64 `json:"off,omitzero"`
}

// OffMark identifies the period for which the node of that ID is known to be powered off; 0: it may be on.
func OffMark(r Reader, id string) uint64 {
	if n := first(Nodes.By(r, IndexObjectID, id)); n != nil && n.ConfirmedOff {
		return n.Epoch + 1
	}
	if removed := RemovedNodes.Get(r, id); removed != nil && removed.ConfirmedOff {
		return math.MaxUint32
	}
	return 0
}

// Consented reports whether so many guarantors of a node agree to the expiry of its lease that the others are no majority.
func Consented(r Reader, n *api.Node, seq uint64, consents []Consent) bool {
	agreed := 0
	for _, id := range n.PeerLease.Guarantors {
		counts := func(c Consent) bool {
			return c.By == id && c.Epoch == n.Epoch && c.Seq == seq && (c.Off == 0 || c.Off == OffMark(r, id))
		}
		if slices.ContainsFunc(consents, counts) {
			agreed++
		}
	}
	return 2*agreed >= len(n.PeerLease.Guarantors)
}

// NodeAbsence is the body of node.absence.
type NodeAbsence struct {
	Node    string       `json:"node"`
	Epoch   uint64       `json:"epoch"`
	Absence *api.Absence `json:"absence,omitzero"` // nil: it has ended
}

// NoteAbsence records why the lease of a silent node has not expired. A decision to fail it over holds until the node renews.
var NoteAbsence = transition("node.absence", Nodes, func(tx *Tx, in NodeAbsence) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
	}
	n := *have
	n.Absence = CurrentAbsence(tx, have)
	if in.Absence == nil {
		return Nodes.put(tx, n), nil
	}
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	if lease := Leases.Get(tx, in.Node); lease == nil || lease.Seq != in.Absence.Seq {
		return nil, errRenewedSince(in.Node)
	}
	next := api.Absence{Since: tx.Time, Seq: in.Absence.Seq, Unmanaged: in.Absence.Unmanaged}
	next.Failover = api.CleanText(in.Absence.Failover, api.NameLengthMax)
	next.Awaiting = guarantorNames(in.Absence.Awaiting)
	if n.Absence != nil {
		next.Since = n.Absence.Since
		if n.Absence.Failover != "" {
			next.Failover = n.Absence.Failover
		}
	}
	n.Absence = &next
	return Nodes.put(tx, n), nil
}).from(Version6)

// CurrentAbsence is the absence of a node, or nil if it has renewed or lost its lease since that was recorded.
func CurrentAbsence(r Reader, n *api.Node) *api.Absence {
	lease := Leases.Get(r, n.Name)
	if n.Absence == nil || n.Lease != api.NodeLive || lease == nil || lease.Seq != n.Absence.Seq {
		return nil
	}
	return n.Absence
}

// NodeFailOver is the body of node.fail_over.
type NodeFailOver struct {
	Node string `json:"node"`
}

// FailOverNode has the guarantors of an unmanaged node stop renewing its lease, which then expires.
var FailOverNode = transition("node.fail_over", Nodes, func(tx *Tx, in NodeFailOver) (*api.Node, *api.Error) {
	have := Nodes.Get(tx, in.Node)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "is not a cluster member").On(api.KindNode, in.Node)
	}
	absence := CurrentAbsence(tx, have)
	if have.Lease != api.NodeLive {
		return nil, api.Errorf(api.CodeConflict, "has already lost its lease").On(api.KindNode, in.Node)
	}
	if absence == nil {
		return nil, api.Errorf(api.CodeConflict, "is not unmanaged").On(api.KindNode, in.Node).
			Do("to move the VMs of a working node, run: debvisor node drain %s", in.Node)
	}
	if why := FailoverOff(tx); why != "" {
		return nil, api.Errorf(api.CodeConflict, "cannot fail over, because failover is disabled: %s", why).On(api.KindNode, in.Node)
	}
	requested := *absence
	requested.Failover = api.FailoverRequested
	n := *have
	n.Absence = &requested
	return Nodes.put(tx, n), nil
}).forUsers().from(Version6)
