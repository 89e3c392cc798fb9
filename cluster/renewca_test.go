package cluster_test

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
)

// The CA gets another certificate long before its own ends, on every node the
// same one and while they run. What it signed stays good, for those who have the
// former certificate and for those who have the new one.
func TestTheCAIsRenewedWithoutARestart(t *testing.T) {
	t.Parallel()
	const left = 100 * 24 * time.Hour // of ten years: it is due
	c := start(t, 2, func(_ string, cfg *cluster.Config) { cfg.CALife = left })
	c.join(newNode(t, "replica", nil), false) // it holds no CA key and gets the certificate with its own
	before := caOf(t, c.nodes[0].cfg.DataDir)
	if time.Until(before.NotAfter) > left {
		t.Fatalf("the first one ends %v: the test does not test", before.NotAfter)
	}
	former := c.nodes[0].Certificate().Leaf
	for _, n := range append([]*node{c.waitLeader()}, c.nodes...) {
		if err := n.RenewCertificate(t.Context()); err != nil {
			t.Fatalf("renew on %s: %v", n.name, err)
		}
	}
	after := caOf(t, c.nodes[0].cfg.DataDir)
	if time.Until(after.NotAfter) < 5*365*24*time.Hour {
		t.Fatalf("the CA still ends %v", after.NotAfter)
	}
	for _, n := range c.nodes {
		if ca := caOf(t, n.cfg.DataDir); !bytes.Equal(ca.Raw, after.Raw) {
			t.Errorf("%s has another certificate of the CA, which ends %v", n.name, ca.NotAfter)
		}
		for what, known := range map[string]*x509.Certificate{"the former": before, "the new": after} {
			roots := x509.NewCertPool()
			roots.AddCert(known)
			for _, leaf := range []*x509.Certificate{former, n.Certificate().Leaf} {
				if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots}); err != nil {
					t.Errorf("%s for who knows %s certificate of the CA: %v", n.name, what, err)
				}
			}
		}
	}
	c.wantRecorded(before, api.CertificateCA)
	c.wantRecorded(after, api.CertificateCA)
	c.follower().restart()
	c.join(newNode(t, "late", nil), false) // by a token that pins the new one
	c.must(c.waitLeader(), tenant("after"))
	c.converged(c.nodes...)
}
