//go:build e2e

package agent_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestANodeThatIsStoppedGivesItsGuestsAway: others need not wait for its lease to run out.
func TestANodeThatIsStoppedGivesItsGuestsAway(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	stays, id := s.run(vm("stays")), s.run(leased("web"))
	s.writes(id)
	now, _ := s.process()
	if err := now.Leave(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	if n := fsm.Nodes.Get(s.log.f.Read(), s.name); n.Lease != api.NodeFenced {
		t.Errorf("the node is %s", n.Lease)
	}
	if row := s.instance(id); row.Owner != "" || row.Recovery == nil {
		t.Errorf("its VM under the lease has owner %q, recovery %+v", row.Owner, row.Recovery)
	}
	if d, ok := s.domain(id); ok && d.State != api.InstanceStopped {
		t.Errorf("its guest is %s", d.State)
	}
	if d, ok := s.domain(stays); !ok || d.State != api.InstanceRunning {
		t.Errorf("a guest that no other node may start is %+v", d)
	}
	s.end()
	s.start()
	s.assign(id)
	s.writes(id)

	now, _ = s.process()
	if err := now.Leave(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	if d, _ := s.domain(stays); d.State != api.InstanceStopped {
		t.Errorf("the machine ends, and a guest is %s", d.State)
	}
	s.end()
	s.start()
	s.until("what ended with its machine runs again", func(*fsm.View) bool {
		d, ok := s.domain(stays)
		return ok && d.State == api.InstanceRunning
	})
}

// TestAnEpochIsOverHereBeforeItIsReleased: the request may arrive when the next agent has started guests.
func TestAnEpochIsOverHereBeforeItIsReleased(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	id := s.run(leased("web"))
	s.writes(id)
	late := make(chan fsm.Entry, 1)
	hold := func(e fsm.Entry) (bool, error) {
		if e.Op != fsm.ReleaseNode.Op() {
			return false, nil
		}
		late <- e
		return false, api.Errorf(api.CodeUnknown, "the leader did not answer")
	}
	s.log.twist.Store(&hold)
	now, _ := s.process()
	if err := now.Leave(t.Context(), false); err == nil {
		t.Fatal("nobody answered, and the epoch counts as released")
	}
	s.end()
	s.start()
	s.until("the VM has left the epoch that ended", func(*fsm.View) bool { return s.instance(id).Owner == "" })
	s.assign(id)
	s.writes(id)
	if out, err := s.log.apply(<-late); err == nil && out.Err == nil {
		t.Error("a release of the former epoch ended the present one")
	}
	if row := s.instance(id); row.Owner != s.name {
		t.Errorf("the VM runs here, and its owner is %q", row.Owner)
	}
}

// TestAStoppedNodeGivesAwayWhatItsStorageGuards: nobody has to be shut out for it.
func TestAStoppedNodeGivesAwayWhatItsStorageGuards(t *testing.T) {
	t.Parallel()
	_, hosts := newLog(t, "node1", "node2")
	h, other := hosts["node1"], hosts["node2"]
	fenced(h)
	fenced(other)
	put(h, fsm.Pools.Put, api.Pool{Meta: api.Meta{Name: "everywhere"}, Driver: api.PoolDir, Path: t.TempDir(), Shared: true})
	h.start()
	other.start()
	h.untilClass(api.HostClassC)
	web := stored("web")
	web.Disks[0].Pool = "everywhere"
	stays, id := h.run(vm("stays")), h.run(web)
	now, _ := h.process()
	if err := now.Leave(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	if row := h.instance(id); row.Owner != "" || row.Recovery == nil || row.Recovery.Unfenced {
		t.Errorf("its VM has owner %q, recovery %+v", row.Owner, row.Recovery)
	}
	if d, ok := h.domain(id); ok && d.State != api.InstanceStopped {
		t.Errorf("its guest is %s", d.State)
	}
	if d, ok := h.domain(stays); !ok || d.State != api.InstanceRunning {
		t.Errorf("a guest that nothing guards is %+v", d)
	}
	other.assign(id)
	other.untilState(id, api.InstanceRunning)
}
