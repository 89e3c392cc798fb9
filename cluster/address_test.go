package cluster_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/fsm"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu   sync.Mutex // guards text
	text bytes.Buffer
}

// Write implements io.Writer.
func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) matching(part string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, part) {
			found = append(found, line)
		}
	}
	return found
}

// moves starts a node at another address, and has it register there.
func (c *testCluster) moves(n *node, to string) {
	c.t.Helper()
	n.kill()
	l := listen(c.t, to)
	n.cfg.Listener, n.cfg.Listen, n.cfg.Advertise = l, l.Addr().String(), l.Addr().String()
	n.ended, n.fatal = make(chan struct{}), nil
	n.open()
	c.ready(n) // the others learn where it is
	row := fsm.Nodes.Get(n.State().Read(), n.name)
	e := fsm.RegisterNode.Entry(fsm.NodeRegister{ID: n.Self().ID, PrevEpoch: row.Epoch, Nonce: "n", Address: n.cfg.Advertise, ClusterVersion: 1})
	e.RequestID = uuid.NewString()
	c.eventually("the node tells the leader", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
		defer cancel()
		out, err := n.Propose(ctx, e)
		if err == nil && out.Err != nil {
			c.t.Fatal(out.Err)
		}
		return err == nil
	})
}
