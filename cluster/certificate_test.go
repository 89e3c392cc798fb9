package cluster_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

func serialOf(c *tls.Certificate) string { return fmt.Sprintf("%032x", c.Leaf.SerialNumber) }

// known reports whether every node's certificate is recorded, as its own.
func (c *testCluster) known() bool {
	view := c.waitLeader().State().Read()
	for _, n := range c.nodes {
		row := fsm.Certificates.Get(view, serialOf(n.Certificate()))
		if row == nil || row.Role != api.CertificateNode || row.Subject != n.Self().ID || row.Node != n.name || !row.NotAfter.Equal(n.Certificate().Leaf.NotAfter) {
			return false
		}
	}
	return true
}

// A certificate that was revoked opens no connection, ends those that it
// opened, and gives way only to another one that the node has.
func TestARevokedCertificateProvesNothing(t *testing.T) {
	t.Parallel()
	c := start(t, 2, nil)
	c.eventually("all are recorded", c.known)
	l, n := c.waitLeader(), c.follower()
	old := n.Certificate()
	revoke := fsm.RevokeCertificate.Entry(fsm.CertificateRevoke{Name: serialOf(old), Reason: "the disk was stolen"})
	if out, err := l.Propose(t.Context(), revoke); err != nil || api.CodeOf(out.Err) != api.CodeConflict {
		t.Fatalf("the certificate in use: %v, %v", err, out.Err)
	}
	dial := func(proto string) *tls.Conn {
		config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{proto}, Certificates: []tls.Certificate{*old}}
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: patience}, "tcp", l.Self().Address, config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	// ends reports whether the other end closes the connection.
	ends := func(conn *tls.Conn, within time.Duration) bool {
		_ = conn.SetReadDeadline(time.Now().Add(within))
		_, err := conn.Read(make([]byte, 1))
		ne, ok := err.(net.Error)
		return err != nil && !(ok && ne.Timeout())
	}
	open := dial(cluster.ProtocolGossip)
	if ends(open, 200*time.Millisecond) {
		t.Fatal("a good certificate was refused")
	}
	if err := n.Renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.must(l, revoke)
	if !ends(open, patience) {
		t.Error("a connection that the certificate opened goes on")
	}
	for _, proto := range []string{cluster.ProtocolRPC, cluster.ProtocolRaft, cluster.ProtocolGossip, cluster.ProtocolTunnel} {
		if !ends(dial(proto), patience) {
			t.Errorf("%s: the revoked certificate was taken", proto)
		}
	}
	c.must(l, tenant("after"))
	c.converged(c.nodes...)
}

func TestANodeRecordsOnlyItsOwnCertificates(t *testing.T) {
	t.Parallel()
	c := start(t, 2, nil)
	l, n := c.waitLeader(), c.follower()
	forged := func(subject, node string) error {
		e := fsm.RecordCertificate.Entry(api.Certificate{Meta: api.Meta{Name: strings.Repeat("ab", 16)}, Role: api.CertificateNode, Subject: subject, Node: node,
			NotAfter: time.Now().Add(time.Hour)})
		out, err := n.Propose(t.Context(), e)
		if err == nil && out.Err != nil {
			err = out.Err
		}
		return err
	}
	if err := forged(l.Self().ID, l.name); api.CodeOf(err) != api.CodeForbidden {
		t.Errorf("one of another node: %v", err)
	}
	if err := forged(l.Self().ID, n.name); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("one of another node under its own name: %v", err)
	}
}

// A user's certificate is signed on any node, and is no node's.
func TestACertificateOfAUserOpensNoNodeProtocol(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	replica := newNode(t, "replica", nil)
	c.join(replica, false)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	request, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		t.Fatal(err)
	}
	until := time.Now().Add(time.Hour).Truncate(time.Second)
	for _, n := range c.nodes {
		signed, err := n.SignUser(t.Context(), "ada", request, until)
		if err != nil {
			t.Fatalf("%s: %v", n.name, err)
		}
		leaf, err := x509.ParseCertificate(signed.DER)
		if err != nil || fmt.Sprintf("%032x", leaf.SerialNumber) != signed.Serial || !leaf.NotAfter.Equal(until) {
			t.Fatalf("%s: %v, serial %s until %v", n.name, err, signed.Serial, leaf.NotAfter)
		}
		pair := tls.Certificate{Certificate: [][]byte{signed.DER}, PrivateKey: key, Leaf: leaf}
		for _, proto := range []string{cluster.ProtocolRPC, cluster.ProtocolRaft, cluster.ProtocolGossip, cluster.ProtocolTunnel} {
			conn, err := tls.Dial("tcp", n.Self().Address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{proto}, Certificates: []tls.Certificate{pair}})
			if err != nil {
				continue
			}
			_ = conn.SetReadDeadline(time.Now().Add(patience))
			if _, err := conn.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
				t.Errorf("%s on %s let a user in: %v", proto, n.name, err)
			}
			_ = conn.Close()
		}
		if _, err := n.SignUser(t.Context(), "ada", []byte("junk"), until); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s signs junk: %v", n.name, err)
		}
	}
	if _, err := replica.SignUser(t.Context(), "ada", request, time.Now().Add(2*api.UserCertificateLifeMax)); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("a certificate for half a year: %v", err)
	}
}
