package control

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Server is one server of the Raft configuration.
type Server struct {
	ID    string // of the node
	Voter bool
	Moved bool // Raft has another address of it than its row
}

// Membership is the Raft configuration of the cluster, as its leader reads and
// changes it. A change returns when it is committed.
type Membership interface {
	Configuration() ([]Server, error)
	AddVoter(ctx context.Context, id, address string) error
	// AddNonvoter changes the address alone of a server that is there already.
	AddNonvoter(ctx context.Context, id, address string) error
	Demote(ctx context.Context, id string) error
	Remove(ctx context.Context, id string) error
	// Healthy tells whether the server's log has caught up with the leader's,
	// and how long ago the leader was last in contact with it.
	Healthy(id string) (caughtUp bool, lastContact time.Duration)
}

// Times of the membership loop.
const (
	membershipPause   = time.Second
	membershipTimeout = 10 * time.Second // of one change
	unheardAfter      = time.Second      // of silence beyond contactMax: a new leader has yet to hear the others

	// A new leader with fewer than votersSafe voters runs the loop every formingPause for formingTime.
	formingPause = 50 * time.Millisecond
	formingTime  = 5 * time.Second
)

// health is since when a member has been as it is.
type health struct {
	healthy, row, server bool
	since                time.Duration
}

// aside is until when a member is left alone, whose change failed.
type aside struct {
	until, pause time.Duration
}

// membership is the memory of the loop.
type membership struct {
	c      *Control
	known  map[string]health // by server ID
	aside  map[string]aside  // the same
	voters int               // before the last step
}

func (c *Control) runMembership(ctx context.Context) error {
	m := &membership{c: c, known: map[string]health{}, aside: map[string]aside{}}
	for began := c.clock.Elapsed(); ; {
		if err := m.step(ctx); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot change membership", "error", err)
		}
		pause := membershipPause
		if m.voters < votersSafe && c.clock.Elapsed()-began < formingTime {
			pause = formingPause
		}
		if !wait(ctx, pause, nil) {
			return nil
		}
	}
}

// step makes at most one change of the Raft configuration, and writes down
// who counts in it.
func (m *membership) step(ctx context.Context) error {
	servers, err := m.c.membership.Configuration()
	if err != nil {
		return err
	}
	view := m.c.cluster.State().Read()
	members := m.members(view, servers)
	m.voters = countVoters(members)
	chosen := Voters(members, fsm.Settings(view).Voters)
	next := NextStep(members, chosen)
	if err := m.tellVoters(ctx, view, members, next); err != nil {
		return err
	}
	if err := m.carryOut(ctx, view, next); err != nil {
		a := aside{pause: min(max(2*m.aside[next.ID].pause, asideFirst), asideMax)}
		a.until = m.c.clock.Elapsed() + a.pause
		m.aside[next.ID] = a
		return err
	}
	delete(m.aside, next.ID)
	return nil
}

// tellVoters writes down who counts in consensus, so that Apply never removes the majority: a
// node does so before it gets its vote, and until it has lost it.
func (m *membership) tellVoters(ctx context.Context, view *fsm.View, members []Member, next Step) error {
	nodes, votes := map[string]*api.Node{}, map[string]bool{}
	for n := range fsm.Nodes.All(view) {
		nodes[n.ID] = n
	}
	for i := range members {
		mem := &members[i]
		gets := next.Kind == StepPromote && next.ID == mem.ID
		votes[mem.ID] = mem.Voter || gets
		n := nodes[mem.ID]
		if n == nil {
			continue
		}
		want := fsm.NodeVoter{Node: n.Name, Voter: votes[mem.ID]}
		want.Unheard = gets || mem.Voter && !mem.Healthy && (n.Unheard || mem.For >= unheardAfter)
		if n.Voter == want.Voter && n.Unheard == want.Unheard {
			continue
		}
		if _, err := m.c.propose(ctx, fsm.SetVoter.Entry(want)); err != nil {
			return err
		}
	}
	for r := range fsm.RemovedNodes.All(view) {
		if !r.Votes || votes[r.Name] {
			continue
		}
		if _, err := m.c.propose(ctx, fsm.RetireNode.Entry(fsm.NodeRetire{ID: r.Name})); err != nil {
			return err
		}
	}
	return nil
}

// members joins the rows of the nodes with the servers that Raft knows.
func (m *membership) members(view *fsm.View, servers []Server) []Member {
	var members []Member
	at := map[string]int{}
	for n := range fsm.Nodes.All(view) {
		at[n.ID] = len(members)
		members = append(members, Member{ID: n.ID, Zone: n.Zone, Row: true, Live: n.Lease == api.NodeLive, Witness: n.Witness,
			Joined: n.Created, Local: isLoopback(n.Address)})
	}
	for _, s := range servers {
		i, ok := at[s.ID]
		if !ok {
			i = len(members)
			members = append(members, Member{ID: s.ID, Removed: fsm.RemovedNodes.Get(view, s.ID) != nil})
		}
		members[i].Server, members[i].Voter, members[i].Moved = true, s.Voter, s.Moved
	}
	now, known := m.c.clock.Elapsed(), make(map[string]health, len(members))
	for i := range members {
		mem := &members[i]
		if mem.ID == m.c.id {
			mem.Leader, mem.Healthy = true, true
		} else if mem.Server {
			caughtUp, lastContact := m.c.membership.Healthy(mem.ID)
			// A voter that lags is at work; a new one must have caught up.
			mem.Healthy = lastContact <= contactMax && (caughtUp || mem.Voter)
		}
		h := health{mem.Healthy, mem.Row, mem.Server, now}
		if have, ok := m.known[mem.ID]; ok && have.healthy == h.healthy && have.row == h.row && have.server == h.server {
			h.since = have.since
		}
		known[mem.ID] = h
		mem.For = now - h.since
		mem.Aside = now < m.aside[mem.ID].until
	}
	m.known = known
	slices.SortFunc(members, func(a, b Member) int { return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.ID, b.ID)) })
	return members
}

func isLoopback(address string) bool {
	parsed, err := netip.ParseAddrPort(address)
	return err == nil && parsed.Addr().IsLoopback()
}

// carryOut makes one change.
func (m *membership) carryOut(ctx context.Context, view *fsm.View, s Step) error {
	ctx, cancel := context.WithTimeout(ctx, membershipTimeout)
	defer cancel()
	var node api.Node
	for n := range fsm.Nodes.By(view, "id_of", s.ID) {
		node = *n
	}
	var err error
	switch s.Kind {
	case StepNone:
		return nil
	case StepAdd, StepMove:
		err = m.c.membership.AddNonvoter(ctx, s.ID, node.Address)
	case StepPromote:
		err = m.c.membership.AddVoter(ctx, s.ID, node.Address)
	case StepDemote:
		err = m.c.membership.Demote(ctx, s.ID)
	case StepRemove:
		err = m.c.membership.Remove(ctx, s.ID)
	}
	if err != nil {
		return err
	}
	m.c.log.Info("membership changed", "change", s.Kind.String(), "node", node.Name, "id", s.ID)
	return nil
}

// String names the change, for logs.
func (k StepKind) String() string {
	switch k {
	case StepAdd:
		return "added"
	case StepMove:
		return "moved"
	case StepPromote:
		return "promoted to voter"
	case StepDemote:
		return "demoted to non-voter"
	case StepRemove:
		return "removed"
	}
	return "nothing"
}
