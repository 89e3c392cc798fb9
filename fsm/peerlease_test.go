package fsm_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const peerEpoch, peerSeq = 2, 10

func guarantorsOfNode1(seq uint64, nodes ...int) fsm.Entry {
	in := fsm.PeerLeaseReport{Node: "node1", Epoch: peerEpoch, Seq: seq}
	for _, n := range nodes {
		in.PeerLease.Guarantors = append(in.PeerLease.Guarantors, nodeID(n))
	}
	return fsm.ReportPeerLease.Entry(in)
}

// newGuaranteed has three nodes, which all guarantee the lease of node1.
func newGuaranteed(t *testing.T) *guarded {
	g := newOnNFS(t, nil)
	g.do(guarantorsOfNode1(peerSeq, 1, 2, 3))
	return g
}

func TestAnExpiryNeedsTheConsentOfGuarantors(t *testing.T) {
	t.Parallel()
	by := func(n int) fsm.Consent { return fsm.Consent{By: nodeID(n), Epoch: peerEpoch, Seq: peerSeq} }
	off := by(3)
	off.Off = peerEpoch + 1
	confirm := fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: peerEpoch})
	back := fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(3), PrevEpoch: peerEpoch, Address: "a:1", ClusterVersion: fsm.VersionMax})
	confirmAgain := fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: peerEpoch + 1})
	for name, test := range map[string]struct {
		events   []fsm.Entry
		consents []fsm.Consent
		accepted bool
	}{
		"two of three":                {consents: []fsm.Consent{by(2), by(3)}, accepted: true},
		"none":                        {},
		"one, twice":                  {consents: []fsm.Consent{by(2), by(2)}},
		"one is no guarantor":         {consents: []fsm.Consent{by(2), by(4)}},
		"one is for an older renewal": {consents: []fsm.Consent{by(2), {By: nodeID(3), Epoch: peerEpoch, Seq: peerSeq - 1}}},
		"one is for an older epoch":   {consents: []fsm.Consent{by(2), {By: nodeID(3), Epoch: peerEpoch - 1, Seq: peerSeq}}},
		"the guarantors have changed": {events: []fsm.Entry{guarantorsOfNode1(peerSeq+1, 2, 3)}, consents: []fsm.Consent{by(2), by(3)}},
		"one is off":                  {events: []fsm.Entry{confirm}, consents: []fsm.Consent{by(2), off}, accepted: true},
		"one is not known to be off":  {consents: []fsm.Consent{by(2), off}},
		"one was off, and is back":    {events: []fsm.Entry{confirm, back}, consents: []fsm.Consent{by(2), off}},
		"one is off for another time": {events: []fsm.Entry{confirm, back, confirmAgain}, consents: []fsm.Consent{by(2), off}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuaranteed(t)
			for _, e := range test.events {
				g.do(e)
			}
			out := g.propose(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node1", Epoch: peerEpoch, Seq: peerSeq, Consents: &test.consents}))
			if (out.Err == nil) != test.accepted {
				t.Errorf("got %v, want accepted: %v", out.Err, test.accepted)
			}
		})
	}
}

func TestARemovedGuarantorCountsOnlyIfItWasConfirmedOff(t *testing.T) {
	t.Parallel()
	g := newGuaranteed(t)
	g.do(fsm.ConfirmOffNode.Entry(fsm.NodeConfirmOff{Node: "node3", Epoch: peerEpoch}))
	for _, name := range []string{"node2", "node3"} {
		g.do(fsm.RemoveNode.Entry(fsm.NodeRemove{Node: name, Force: true}))
	}
	if running, off := fsm.OffMark(g.f.Read(), nodeID(2)), fsm.OffMark(g.f.Read(), nodeID(3)); running != 0 || off == 0 {
		t.Errorf("got the marks %d and %d, want one only for the host that was confirmed off", running, off)
	}
}

func TestGuarantorsChangeOnlyWithANewerRenewal(t *testing.T) {
	t.Parallel()
	g := newGuaranteed(t)
	for name, e := range map[string]fsm.Entry{
		"a late change":      guarantorsOfNode1(peerSeq, 1),
		"a late report":      guarantorsOfNode1(0),
		"a guarantor, twice": guarantorsOfNode1(peerSeq+1, 2, 2),
	} {
		if out := g.propose(e); out.Err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	g.do(guarantorsOfNode1(0, 1, 2, 3))
	g.do(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: nodeID(1), PrevEpoch: peerEpoch, Address: "a:1", ClusterVersion: fsm.VersionMax}))
	if got := fsm.Nodes.Get(g.f.Read(), "node1").PeerLease.Guarantors; got != nil {
		t.Errorf("a new epoch has the guarantors %v", got)
	}
}

func TestARequestedFailoverHoldsUntilTheNodeRenews(t *testing.T) {
	t.Parallel()
	g := newGuaranteed(t)
	request := fsm.FailOverNode.Entry(fsm.NodeFailOver{Node: "node1"})
	note := func(absence *api.Absence) fsm.Entry {
		return fsm.NoteAbsence.Entry(fsm.NodeAbsence{Node: "node1", Epoch: peerEpoch, Absence: absence})
	}
	absence := func() *api.Absence { return fsm.Nodes.Get(g.f.Read(), "node1").Absence }
	if out := g.propose(request); out.Err == nil {
		t.Fatal("a node that renews its lease is failed over")
	}
	g.do(note(&api.Absence{Seq: peerSeq, Unmanaged: true}))
	g.do(request)
	g.do(note(&api.Absence{Seq: peerSeq, Unmanaged: true}))
	g.do(note(nil))
	if got := absence(); got == nil || got.Failover != api.FailoverRequested {
		t.Fatalf("late notes of the leader have made the absence %+v", got)
	}
	g.do(fsm.RenewNodes.Entry(fsm.Renewals{Renewals: []fsm.Renewal{{Node: "node1", Epoch: peerEpoch, Seq: peerSeq + 1}}}))
	g.do(note(&api.Absence{Seq: peerSeq + 1, Unmanaged: true}))
	if got := absence(); got.Failover != "" {
		t.Errorf("the next absence has inherited the failover: %+v", got)
	}
}
