package fsmtest

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func (g *Generator) leaseSeq(node string) uint64 {
	if lease := fsm.Leases.Get(g.view, node); lease != nil {
		return lease.Seq
	}
	return 0
}

func (g *Generator) reportPeerLease() fsm.Entry {
	var in fsm.PeerLeaseReport
	in.Node, in.Epoch = g.liveNode()
	in.Seq = g.leaseSeq(in.Node) + pick[uint64](g, 0, 1, 1)
	in.PeerLease = api.PeerLease{Port: pick(g, 7444, 7444, 0, -1), Detail: g.text()}
	for n := range fsm.Nodes.All(g.view) {
		if g.chance(4) {
			in.PeerLease.Guarantors = append(in.PeerLease.Guarantors, n.ID)
		}
	}
	slices.Sort(in.PeerLease.Guarantors)
	return fsm.ReportPeerLease.Entry(in)
}

// consents are those of most guarantors of a node.
func (g *Generator) consents(in fsm.NodeExpire) *[]fsm.Consent {
	var out []fsm.Consent
	if n := fsm.Nodes.Get(g.view, in.Node); n != nil {
		for _, id := range n.PeerLease.Guarantors {
			if !g.chance(4) {
				out = append(out, fsm.Consent{By: id, Epoch: in.Epoch, Seq: in.Seq, Off: fsm.OffMark(g.view, id)})
			}
		}
	}
	if out == nil {
		return nil
	}
	return &out
}

func (g *Generator) noteAbsence() fsm.Entry {
	var in fsm.NodeAbsence
	in.Node, in.Epoch = g.liveNode()
	if !g.chance(4) {
		in.Absence = &api.Absence{Seq: g.revision(g.leaseSeq(in.Node)), Unmanaged: g.chance(2), Failover: pick(g, "", api.FailoverAtLimit)}
	}
	return fsm.NoteAbsence.Entry(in)
}

func (g *Generator) failOverNode() fsm.Entry {
	in := fsm.NodeFailOver{Node: g.node()}
	for n := range fsm.Nodes.All(g.view) {
		if fsm.CurrentAbsence(g.view, n) != nil {
			in.Node = n.Name
		}
	}
	return fsm.FailOverNode.Entry(in)
}
