package cluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// outsideCA is a CA that is not the cluster's.
type outsideCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey

	mu   sync.Mutex // guards the rest
	away error
	lie  func(*x509.Certificate) // changes what is signed
}

func newOutsideCA(t *testing.T) *outsideCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "company"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(9000 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return &outsideCA{t: t, cert: cert, key: key}
}

func (o *outsideCA) set(away error, lie func(*x509.Certificate)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.away, o.lie = away, lie
}

// CA implements cluster.Issuer.
func (o *outsideCA) CA(context.Context) (*x509.Certificate, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cert, o.away
}

// Issue implements cluster.Issuer.
func (o *outsideCA) Issue(_ context.Context, requestDER []byte, want *x509.Certificate) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.away != nil {
		return nil, o.away
	}
	request, err := x509.ParseCertificateRequest(requestDER)
	if err != nil {
		return nil, err
	}
	made := *want
	made.PublicKey = request.PublicKey
	made.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 159)) // as long as they come
	if o.lie != nil {
		o.lie(&made)
	}
	if err != nil {
		return nil, err
	}
	return x509.CreateCertificate(rand.Reader, &made, o.cert, made.PublicKey, o.key)
}

// TestACAOutsideSignsAllCertificatesOfACluster that was made with it, and each is
// recorded. Nodes that cannot ask it have another one do so.
func TestACAOutsideSignsAllCertificatesOfACluster(t *testing.T) {
	t.Parallel()
	ca := newOutsideCA(t)
	c := start(t, 2, func(_ string, cfg *cluster.Config) { cfg.Issuer = ca })
	c.join(newNode(t, "replica", nil), false) // it knows nothing of the CA outside
	var had []string
	for _, n := range c.nodes {
		before := serialOf(n.Certificate())
		if err := n.Renew(t.Context()); err != nil || serialOf(n.Certificate()) == before {
			t.Fatalf("renew on %s: %v", n.name, err)
		}
		if err := n.Certificate().Leaf.CheckSignatureFrom(ca.cert); err != nil {
			t.Errorf("the certificate of %s: %v", n.name, err)
		}
		had = append(had, before, serialOf(n.Certificate()))
	}
	c.eventually("all are recorded that nodes ever had", func() bool {
		view := c.waitLeader().State().Read()
		return !slices.ContainsFunc(had, func(serial string) bool { return fsm.Certificates.Get(view, serial) == nil })
	})
	old := c.follower()
	was := serialOf(old.Certificate())
	if err := old.Renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.must(c.waitLeader(), fsm.RevokeCertificate.Entry(fsm.CertificateRevoke{Name: was, Reason: "stolen"}))
	c.must(c.waitLeader(), tenant("after"))
	c.converged(c.nodes...)
}

// TestACAOutsideMayBeAwayOrLie: what nodes have goes on, and nothing else is taken
// than what was asked for.
func TestACAOutsideMayBeAwayOrLie(t *testing.T) {
	t.Parallel()
	ca := newOutsideCA(t)
	c := start(t, 1, func(_ string, cfg *cluster.Config) { cfg.Issuer = ca })
	n := c.waitLeader()
	before := serialOf(n.Certificate())
	other, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for what, lie := range map[string]func(*x509.Certificate){
		"for a different identity": func(c *x509.Certificate) {
			c.URIs = []*url.URL{{Scheme: "debvisor", Host: c.URIs[0].Host, Path: "/node/other"}}
		},
		"another cluster": func(c *x509.Certificate) {
			c.URIs = []*url.URL{{Scheme: "debvisor", Host: "x", Path: c.URIs[0].Path}}
		},
		"does not identify a node":            func(c *x509.Certificate) { c.URIs = nil },
		"is not a node certificate":           func(c *x509.Certificate) { c.Subject.OrganizationalUnit = []string{"user"} },
		"for a different key":                 func(c *x509.Certificate) { c.PublicKey = other.Public() },
		"the minimum is 10m0s":                func(c *x509.Certificate) { c.NotAfter = time.Now().Add(5 * time.Minute) },
		"longer than requested":               func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(time.Hour) },
		"without the name":                    func(c *x509.Certificate) { c.DNSNames = nil },
		"without the address":                 func(c *x509.Certificate) { c.IPAddresses = c.IPAddresses[:1] },
		"is not valid before":                 func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) },
		"does not identify a node at all, CA": func(c *x509.Certificate) { c.IsCA, c.BasicConstraintsValid = true, true },
	} {
		ca.set(nil, lie)
		what, _, _ = strings.Cut(what, " at all")
		if err := n.RenewCertificate(t.Context()); err == nil || !strings.Contains(err.Error(), what) || api.CodeOf(err) != api.CodeUnavailable {
			t.Errorf("%s: %v", what, err)
		}
	}
	ca.set(errors.New("away"), nil)
	if err := n.RenewCertificate(t.Context()); err == nil {
		t.Error("nobody signed, and the certificate was renewed")
	}
	if serialOf(n.Certificate()) != before {
		t.Error("the node has another certificate")
	}
	n.restart() // it needs none for that
	c.waitLeader()
	c.must(n, tenant("after"))
	if _, err := cluster.Init(newNode(t, "new", func(cfg *cluster.Config) { cfg.Issuer = ca }).cfg, cluster.InitOptions{Name: "new", Region: "here", Key: adminKey()}); err == nil {
		t.Error("a cluster is made without its CA")
	}
	ca.set(nil, nil)
	if err := n.RenewCertificate(t.Context()); err != nil || serialOf(n.Certificate()) == before {
		t.Errorf("once it is back: %v", err)
	}
	n.cfg.Issuer = nil
	n.restart()
	c.waitLeader()
	if err := n.RenewCertificate(t.Context()); err == nil || !strings.Contains(err.Error(), "pki block") {
		t.Errorf("a node that cannot ask it: %v", err)
	}
}
