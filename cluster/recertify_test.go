package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// withNonVoter is a cluster of one voter and one non-voter.
func withNonVoter(t *testing.T) (c *testCluster, voter, other *node) {
	t.Helper()
	c = start(t, 1, nil)
	c.join(newNode(t, "other", nil), false)
	return c, c.nodes[0], c.nodes[1]
}

func TestNonVoterRenewsAnExpiredCertificate(t *testing.T) {
	t.Parallel()
	c, voter, other := withNonVoter(t)
	id := other.Self().ID
	other.kill()
	if err := voter.Expire(other.Server); err != nil {
		t.Fatal(err)
	}
	other.restart()
	c.eventually("it has a valid certificate", func() bool { return other.Certificate().Leaf.NotAfter.After(time.Now()) })
	c.must(other, tenant("after"))
	c.converged(voter, other)
	if other.Self().ID != id {
		t.Errorf("the node has ID %s, want %s", other.Self().ID, id)
	}
}

func TestRemovedNodeWithAnExpiredCertificateEnds(t *testing.T) {
	t.Parallel()
	c, voter, other := withNonVoter(t)
	other.kill()
	if err := voter.Expire(other.Server); err != nil {
		t.Fatal(err)
	}
	c.must(voter, fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "other"}))
	other.restart()
	select {
	case <-other.ended:
	case <-time.After(patience):
		t.Fatal("the removed node keeps running")
	}
	if err := other.fatal[0].Err; api.CodeOf(err) != api.CodeForbidden || !strings.Contains(err.Error(), "debvisor reset") {
		t.Errorf("it ended with %v", err)
	}
	if other.Certificate().Leaf.NotAfter.After(time.Now()) {
		t.Error("the removed node got a certificate")
	}
}

func TestRenewalOfAnExpiredCertificateIsRefused(t *testing.T) {
	t.Parallel()
	_, voter, other := withNonVoter(t)
	former := other.Certificate()
	if err := other.Renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	foreign := start(t, 1, nil).nodes[0].Certificate()
	for name, c := range map[string]struct {
		shown, signer *tls.Certificate
		want          api.Code
	}{
		"a key that was replaced":       {former, former, api.CodeForbidden},
		"a certificate without its key": {other.Certificate(), former, api.CodeUnauthenticated},
		"another cluster's certificate": {foreign, foreign, api.CodeUnauthenticated},
	} {
		request, err := x509.CreateCertificateRequest(nil, &x509.CertificateRequest{}, c.signer.PrivateKey)
		if err != nil {
			t.Fatal(err)
		}
		if err := voter.Recertify(t.Context(), c.shown.Leaf.Raw, request); api.CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %s", name, err, c.want)
		}
	}
}

func TestExpiredCAIsReportedAsExpired(t *testing.T) {
	t.Parallel()
	_, voter, other := withNonVoter(t)
	other.kill()
	voter.kill()
	for n, years := range map[*node]int{other: 1, voter: 30} {
		if err := voter.ExpireCA(n.Server, time.Now().AddDate(-years, 0, 0)); err != nil {
			t.Fatal(err)
		}
		if _, err := cluster.Open(n.cfg); err == nil || !strings.Contains(err.Error(), "ca.pem expired on") {
			t.Errorf("%s: got %v, want that the CA has expired", n.name, err)
		}
	}
}

func TestResetKeepsPoolsAndAllowsANewNode(t *testing.T) {
	t.Parallel()
	n := start(t, 1, nil).nodes[0]
	volume := filepath.Join(n.cfg.DataDir, "pools", "volume")
	if err := os.MkdirAll(volume, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := cluster.Reset(n.cfg.DataDir); api.CodeOf(err) != api.CodeConflict {
		t.Fatalf("reset of a running node: got %v, want a conflict", err)
	}
	n.kill()
	aside, err := cluster.Reset(n.cfg.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	if id, err := cluster.ReadIdentity(aside); err != nil || id.Name != n.name {
		t.Errorf("the former identity: got %+v, %v", id, err)
	}
	if _, err := cluster.Reset(n.cfg.DataDir); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("second reset: got %v, want not found", err)
	}
	if _, err := cluster.Init(n.cfg, cluster.InitOptions{Name: "next", Region: "here", Key: adminKey()}); err != nil {
		t.Errorf("init after the reset: %v", err)
	}
	if _, err := os.Stat(volume); err != nil {
		t.Errorf("the pool was not kept: %v", err)
	}
}
