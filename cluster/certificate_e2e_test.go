//go:build e2e

package cluster_test

import (
	"testing"
)

func TestEveryCertificateOfANodeIsRecorded(t *testing.T) {
	t.Parallel()
	c := start(t, 2, nil)
	c.join(newNode(t, "replica", nil), false)
	c.eventually("what init, a join and a promotion made is recorded", c.known)
	for _, n := range c.nodes {
		before := serialOf(n.Certificate())
		if err := n.RenewCertificate(t.Context()); err != nil || serialOf(n.Certificate()) == before {
			t.Fatalf("renew on %s: %v", n.name, err)
		}
	}
	c.eventually("what voters signed for themselves is recorded", c.known)
}
