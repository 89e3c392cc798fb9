package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// absentPoll is how often a leader looks whether it has heard from an absent follower again.
const absentPoll = 50 * time.Millisecond

// absentees are the followers that have answered nothing since a heartbeat failed.
//
// Raft doubles its pause after every failure to send entries, up to ten seconds, and heartbeats that
// are answered again do not end it. A node that is back would wait so long for what it missed: it could
// answer no read, and no write would commit that needs its vote. So the failure is kept from Raft until
// the follower is back, and counts once. Heartbeats fail at once, as ever: they find out when it is.
type absentees struct {
	server atomic.Pointer[Server] // nil until its Raft has started
	ids    sync.Map               // of raft.ServerID; a member that is removed while absent stays until the process ends
}

// note takes any answer of a follower, or the failure of a heartbeat.
func (a *absentees) note(id raft.ServerID, failure error) {
	s := a.server.Load()
	if s == nil {
		return
	}
	if failure != nil {
		a.ids.Store(id, struct{}{})
	} else if _, was := a.ids.LoadAndDelete(id); was {
		s.peers.renew(string(id))
	}
}

// withhold returns a failure to send to a follower in a term, but blocks for as long as that one is
// absent and a member, and this node leads in the term.
func (a *absentees) withhold(id raft.ServerID, term uint64, failure error) error {
	if failure == nil || !a.awaited(id, term) {
		return failure
	}
	since := time.Now()
	for a.awaited(id, term) {
		time.Sleep(absentPoll)
	}
	return fmt.Errorf("failed %v ago, when the node went away: %w", time.Since(since).Round(time.Millisecond), failure)
}

func (a *absentees) awaited(id raft.ServerID, term uint64) bool {
	if _, absent := a.ids.Load(id); !absent {
		return false
	}
	s := a.server.Load() // nobody is absent without one
	_, member := s.votes(string(id))
	return member && s.leadsIn(term)
}

// isHeartbeat tells Raft's heartbeats from its other appends, which say where in the log they belong.
func isHeartbeat(in *raft.AppendEntriesRequest) bool {
	return in.PrevLogEntry == 0 && in.LeaderCommitIndex == 0 && len(in.Entries) == 0
}
