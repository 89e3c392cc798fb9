//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// A machine whose node was removed joins again at once, with an empty disk and its old address.
func TestAMachineJoinsAgainAtItsAddress(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	first := newNode(t, "a", nil)
	again := newNode(t, "a", func(cfg *cluster.Config) { cfg.Advertise = first.cfg.Advertise })
	if err := tryJoin(t, first, c.token()); err != nil {
		t.Fatal(err)
	}
	c.must(c.nodes[0], fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "a", Reason: "its disk was set back"}))
	if err := tryJoin(t, again, c.token()); err != nil {
		t.Errorf("it cannot join again: %v", err)
	}
	if known := c.nodes[0].Configuration(); len(known) != 2 {
		t.Errorf("Raft knows %+v, want the first node and the new one", known)
	}
}

// Connections that prove nothing are few and do not stay: nodes get in beside
// them, and a join does when they are gone.
func TestIdleStrangersDoNotKeepTheDoorShut(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	address := c.nodes[0].Self().Address
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{cluster.ProtocolJoin}}
	shut := false
	// Those who came first have to go after a while: a busy machine may not get enough of them together at once.
	for i, deadline := 0, time.Now().Add(patience); (i < 200 || time.Now().Before(deadline)) && !shut; i++ {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: patience}, "tcp", address, config)
		if err != nil {
			shut = true
			break
		}
		defer func() { _ = conn.Close() }()
		_ = conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		_, err = conn.Read(make([]byte, 1024)) // a connection that is served begins with HTTP/2's settings
		ne, late := err.(net.Error)
		shut = err != nil && !(late && ne.Timeout())
	}
	if !shut {
		t.Fatal("every stranger was let in")
	}
	if _, err := c.nodes[0].ReadIndex(t.Context()); err != nil {
		t.Fatal(err)
	}
	n := newNode(t, "patient", nil)
	token := c.token()
	c.eventually("a join gets in", func() bool { return tryJoin(t, n, token) == nil })
}
