package linkwatch

import (
	"context"
	"io"
	"net"
	"time"
)

// Times, in ticks.
const (
	redialTicks  = 2  // after a failed connection
	lostTicks    = 5  // the same, for a link that is lost
	timeoutTicks = 40 // for an answer; a new connection then finds a repaired link sooner than TCP's backoff
)

const echoIdleMax = time.Minute

// probeTicks is the time between two probes, by the number of voters in the pair. Two voters must switch before an
// election starts, a non-voter before its lease runs out, and no deadline depends on two non-voters.
func probeTicks(voters int) time.Duration {
	switch voters {
	case 0:
		return 20
	case 1:
		return 5
	}
	return 1
}

// Echo answers the probes of one connection until it ends.
func Echo(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	probe := make([]byte, 1)
	for {
		_ = conn.SetDeadline(time.Now().Add(echoIdleMax)) // if this fails, so does the read
		if _, err := io.ReadFull(conn, probe); err != nil {
			return
		}
		if _, err := conn.Write(probe); err != nil {
			return
		}
	}
}

// probe watches one link to a node until ctx ends. A probe needs both directions, so both nodes notice one-way loss.
func (m *Monitor) probe(ctx context.Context, id string, link Link, address string) {
	for {
		conn, err := m.config.DialEcho(ctx, id, address)
		if err == nil {
			m.exchange(ctx, conn, id, link)
		}
		ticks := m.noteFailure(id, link)
		if !m.pause(ctx, ticks) {
			return
		}
	}
}

func (m *Monitor) exchange(ctx context.Context, conn net.Conn, id string, link Link) {
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	probe := make([]byte, 1)
	for {
		sent := time.Now()
		_ = conn.SetDeadline(sent.Add(timeoutTicks * m.config.Tick)) // if this fails, so does the write
		if _, err := conn.Write(probe); err != nil {
			return
		}
		if _, err := io.ReadFull(conn, probe); err != nil {
			return
		}
		ticks := m.noteAnswer(ctx, id, link, sent)
		if !m.pause(ctx, ticks) {
			return
		}
	}
}

// noteAnswer returns the ticks until the next probe.
func (m *Monitor) noteAnswer(ctx context.Context, id string, link Link, sent time.Time) time.Duration {
	m.mu.Lock()
	r := m.routes[id]
	before := r.active
	if ctx.Err() == nil { // otherwise the answer is from a former address
		r.noteAnswer(link, sent)
	}
	switched := r.active != before
	peer := r.Peer
	m.mu.Unlock()
	if switched {
		m.config.Logger.Info("switched the link to a node", "node", peer.Name, "link", link.String())
	}
	return probeTicks(peer.Voters)
}

// noteFailure returns the ticks until the next dial.
func (m *Monitor) noteFailure(id string, link Link) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.routes[id]
	r.paths[link].connected = false
	if r.paths[link].lost() {
		return max(lostTicks, probeTicks(r.Voters))
	}
	return max(redialTicks, probeTicks(r.Voters))
}

// pause reports whether ctx has outlasted it.
func (m *Monitor) pause(ctx context.Context, ticks time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(ticks * m.config.Tick):
		return true
	}
}
