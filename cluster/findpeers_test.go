package cluster_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/debvisor/debvisor/cluster"
)

// renumber stops all nodes, and gives each a new address.
func (c *testCluster) renumber() {
	for _, n := range c.nodes[:c.nodes[0].voters()] {
		c.eventually(n.name+" has saved the CA key", func() bool {
			raw, _ := os.ReadFile(filepath.Join(n.cfg.DataDir, "seal-keys.json"))
			return strings.Contains(string(raw), `"ca"`)
		})
	}
	for _, n := range c.nodes {
		n.kill()
	}
	for _, n := range c.nodes {
		l := listen(c.t, ownAddress())
		n.cfg.Listener, n.cfg.Listen, n.cfg.Advertise = l, l.Addr().String(), l.Addr().String()
	}
}

func (n *node) certifiesItsAddress() bool {
	host, _, _ := net.SplitHostPort(n.cfg.Advertise)
	return n.Certifies(host)
}

// The only address that the voters know is that of a non-voter, which starts last.
func TestOnePeerIsEnoughAfterAllNodesHaveMoved(t *testing.T) {
	t.Parallel()
	c := start(t, 3, nil)
	c.join(newNode(t, "replica", nil), false)
	c.must(c.waitLeader(), tenant("before"))
	c.converged(c.nodes...)
	c.renumber()
	for i, n := range c.nodes {
		n.cfg.Peers = []string{c.nodes[3].cfg.Advertise}
		n.restart()
		if i < 3 && !n.certifiesItsAddress() {
			t.Errorf("voter %s started without a certificate for its new address", n.name)
		}
	}
	c.must(c.waitLeader(), tenant("after"))
	c.converged(c.nodes...)
	c.eventually("the non-voter has a certificate for its new address", c.nodes[3].certifiesItsAddress)
}

func TestAMovedClusterFormsWhileItsExternalCAIsAway(t *testing.T) {
	t.Parallel()
	ca := newOutsideCA(t)
	c := start(t, 2, func(_ string, cfg *cluster.Config) { cfg.Issuer = ca })
	c.renumber()
	ca.set(errors.New("it has moved too"), nil)
	c.nodes[1].cfg.Peers = []string{c.nodes[0].cfg.Advertise}
	for _, n := range c.nodes {
		n.restart()
	}
	c.must(c.waitLeader(), tenant("after"))
	if slices.ContainsFunc(c.nodes, (*node).certifiesItsAddress) {
		t.Fatal("a certificate was renewed without the CA")
	}
	ca.set(nil, nil)
	c.nodes[0].restart()
	if !c.nodes[0].certifiesItsAddress() {
		t.Error("the CA is back, but a voter starts without a certificate for its new address")
	}
}

func TestJoinNamesAClockThatIsBehind(t *testing.T) {
	t.Parallel()
	c := start(t, 1, nil)
	if err := c.nodes[0].CertifyAt(t.Context(), time.Now().Add(2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	_, err := cluster.Join(t.Context(), newNode(t, "late", nil).cfg, cluster.JoinOptions{Token: c.token(), Name: "late"})
	if err == nil || !strings.Contains(err.Error(), "this host's clock shows") {
		t.Errorf("got %v", err)
	}
}

func TestAClusterThatWasCreatedWithAClockAheadStarts(t *testing.T) {
	t.Parallel()
	created := func(ahead time.Duration) *node {
		n := newNode(t, "node1", nil)
		shown := time.Now().Add(ahead)
		synctest.Test(t, func(t *testing.T) {
			<-time.After(time.Until(shown))
			if _, err := cluster.Init(n.cfg, cluster.InitOptions{Name: n.name, Region: "here", Key: adminKey()}); err != nil {
				t.Fatal(err)
			}
		})
		return n
	}
	c := &testCluster{t: t, nodes: []*node{created(14 * time.Hour)}}
	c.nodes[0].open()
	c.ready(c.nodes[0])
	c.eventually("its certificate is valid", func() bool { return c.nodes[0].Certificate().Leaf.NotBefore.Before(time.Now()) })
	c.join(newNode(t, "node2", nil), false)

	if err := refusesToStart(t, created(48*time.Hour), "two days ahead"); !strings.Contains(err.Error(), "debvisor reset") {
		t.Errorf("got %v", err)
	}
}
