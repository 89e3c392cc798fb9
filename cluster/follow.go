package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Raft follows whoever shows a higher term, also one that has no vote and so can have won no
// election. Of the hosts of a cluster most do not vote, and guests break out of hosts: one that
// somebody has taken over must not write the log of the others.

// verdictLasts is for how long it is not asked again whether a node may be followed. Who has
// become a voter sends the entry that says so meanwhile.
const verdictLasts = 2 * time.Second

var errNoVoter = errors.New("received a leader message from a non-voter")

// mayFollow asks whether the peer may be followed, unless it knows that still.
func (p *peerStreams) mayFollow(follows func(id string) bool) bool {
	if now := time.Now(); now.After(p.judged.Add(verdictLasts)) {
		p.follow, p.judged = follows(p.id), time.Now()
	}
	return p.follow
}

// ofLeader reports whether only a leader sends such a message.
func ofLeader(call raft.RPC) bool {
	switch call.Command.(type) {
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest, *raft.TimeoutNowRequest:
		return true
	}
	return false
}

// mayLead reports whether this node may follow another one: it votes, or this node does not
// know of any voters, or not most of those that it knows say that it does not vote. One that was
// away for long knows former voters only; where these are gone, it has to believe the new ones.
// It blocks for peersAnswer at most.
func (s *Server) mayLead(id string) bool {
	vote, _ := s.votes(id)
	known := s.voters()
	if vote || len(known) == 0 {
		return true
	}
	follow := s.deny(id, known) <= len(known)/2
	if !follow {
		s.logger.Warn("a non-voter is sending leader messages; it may be compromised, or running from an old copy of its disk", "node", id)
	}
	return follow
}

// deny asks voters, and counts those that do not know the node as one; none as soon as one does.
func (s *Server) deny(id string, voters []string) (denied int) {
	ctx, cancel := context.WithTimeout(s.ctx, peersAnswer)
	defer cancel()
	type answer struct{ told, votes bool }
	answers := make(chan answer, len(voters))
	for _, voter := range voters {
		if voter == s.identity.NodeID {
			answers <- answer{told: true}
			continue
		}
		go func() { // the channel has room: it ends with its call
			client, err := s.peers.to(voter)
			if err != nil {
				answers <- answer{}
				return
			}
			hello := s.hello()
			hello.About = id
			status, err := client.Status(ctx, hello)
			answers <- answer{told: err == nil && !status.CallerRemoved, votes: err == nil && status.AboutVotes}
		}()
	}
	for range voters {
		a := <-answers
		if a.votes {
			return 0
		}
		if a.told {
			denied++
		}
	}
	return denied
}
