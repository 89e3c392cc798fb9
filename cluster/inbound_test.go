package cluster_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// impostorStreams lets a raft transport speak with a node's certificate.
type impostorStreams struct {
	net.Listener
	dial func(ctx context.Context) (net.Conn, error)
}

func (s impostorStreams) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return s.dial(ctx)
}

// raftFrom speaks Raft to a node with the certificate of another one.
func raftFrom(t *testing.T, from, to *node) *raft.NetworkTransport {
	t.Helper()
	trans := raft.NewNetworkTransport(impostorStreams{listen(t, "127.0.0.1:0"), func(ctx context.Context) (net.Conn, error) {
		return from.DialNode(ctx, to.Self().ID, cluster.ProtocolRaft)
	}}, 1, 5*time.Second, io.Discard)
	t.Cleanup(func() { _ = trans.Close() })
	return trans
}

// A replica without a vote that says that it leads is not followed, neither by who votes nor
// by who does not, whatever its term: it would write their logs.
func TestOnlyWhoVotesIsFollowed(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	l := c.waitLeader()
	evil, other := newNode(t, "evil", nil), newNode(t, "other", nil)
	c.join(evil, false)
	c.join(other, false)
	term := l.Stats().Term
	for _, victim := range []*node{l, other} {
		trans, own := raftFrom(t, evil, victim), raft.RPCHeader{ProtocolVersion: 3, ID: []byte(evil.Self().ID), Addr: []byte(evil.Self().Address)}
		id, address := raft.ServerID(victim.Self().ID), raft.ServerAddress(victim.Self().Address)
		for what, err := range map[string]error{
			"a heartbeat": trans.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: own, Term: term + 5}, &raft.AppendEntriesResponse{}),
			"an entry": trans.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: own, Term: term + 5, LeaderCommitIndex: 1 << 40,
				Entries: []*raft.Log{{Index: 1, Term: term + 5, Type: raft.LogCommand, Data: []byte("mine")}}}, &raft.AppendEntriesResponse{}),
			"a transfer": trans.TimeoutNow(id, address, &raft.TimeoutNowRequest{RPCHeader: own}, &raft.TimeoutNowResponse{}),
			"a snapshot": trans.InstallSnapshot(id, address, &raft.InstallSnapshotRequest{RPCHeader: own, SnapshotVersion: 1, Term: term + 5, Size: 4},
				&raft.InstallSnapshotResponse{}, strings.NewReader("junk")),
		} {
			if err == nil || !strings.Contains(err.Error(), "from a non-voter") {
				t.Errorf("%s for %s from a node without a vote: got %v", what, victim.name, err)
			}
		}
		if now := victim.Stats().Term; now != term {
			t.Errorf("term %d of %s became %d", term, victim.name, now)
		}
	}
	c.must(l, tenant("still-leads"))
	c.eventually("the other goes on", func() bool { return other.State().Index() >= l.State().Index() })
}

// A replica without a vote that claims a voter's ID is not heard: neither its
// votes nor its term count.
func TestRaftMessagesClaimTheNodeOfTheirConnection(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	l := c.waitLeader()
	evil := newNode(t, "evil", nil)
	c.join(evil, false)
	trans := raftFrom(t, evil, l)
	term := l.Stats().Term
	id, address := raft.ServerID(l.Self().ID), raft.ServerAddress(l.Self().Address)
	forged := raft.RPCHeader{ProtocolVersion: 3, ID: []byte(l.Self().ID), Addr: []byte(address)}
	refused := func(what string, err error) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), "sender does not match the connection's certificate") {
			t.Errorf("%s in another's name: got %v", what, err)
		}
	}
	refused("a vote", trans.RequestVote(id, address, &raft.RequestVoteRequest{RPCHeader: forged, Term: term + 5, LastLogIndex: 1 << 40, LastLogTerm: term + 4}, &raft.RequestVoteResponse{}))
	refused("a heartbeat", trans.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: forged, Term: term + 5}, &raft.AppendEntriesResponse{}))
	refused("a transfer", trans.TimeoutNow(id, address, &raft.TimeoutNowRequest{RPCHeader: forged}, &raft.TimeoutNowResponse{}))
	nameless := raft.RPCHeader{ProtocolVersion: 3}
	refused("a heartbeat without a name", trans.AppendEntries(id, address, &raft.AppendEntriesRequest{RPCHeader: nameless, Term: term + 5}, &raft.AppendEntriesResponse{}))
	snapshot := &raft.InstallSnapshotRequest{RPCHeader: forged, SnapshotVersion: 1, Term: term + 5, Size: 4}
	refused("a snapshot", trans.InstallSnapshot(id, address, snapshot, &raft.InstallSnapshotResponse{}, strings.NewReader("junk")))
	if now := l.Stats().Term; now != term || !l.IsLeader() {
		t.Errorf("term %d became %d", term, now)
	}
	c.must(l, tenant("still-leads"))
}
