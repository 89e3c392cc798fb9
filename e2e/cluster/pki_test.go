//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevault"
	"github.com/debvisor/debvisor/e2e/realvault"
)

// signer is a Vault that signs.
type signer struct {
	url, ca, role, proof string
}

// TestAVaultSignsTheCertificatesOfACluster that was made with it: for nodes and
// users, one after the other while requests go on. While it is away, what is
// there goes on; what is revoked, ends.
func TestAVaultSignsTheCertificatesOfACluster(t *testing.T) {
	t.Parallel()
	vault := fakevault.Start(t)
	c := signedBy(t, signer{vault.URL, vault.CA(), "role", fakevault.SecretID})
	load := harness.StartLoad(t, c, 2)
	load.Grow(20, time.Minute)
	asAda := signsAnew(t, c)
	vault.Set(func() { vault.Sealed = true })
	if r := c.Run("certificate", "create", "ada", "--out", filepath.Join(t.TempDir(), "none.pem")); r.Status == 0 || !strings.Contains(r.Stderr, "is sealed") {
		t.Errorf("a sealed Vault signs: %v", r)
	}
	load.Grow(20, time.Minute)
	if r := harness.Run(t, asAda, "whoami"); r.Status != 0 {
		t.Errorf("what was signed does not go on: %v", r)
	}
	c.Must("user", "sign-out", "ada")
	if r := harness.Run(t, asAda, "whoami"); r.Status == 0 {
		t.Errorf("a certificate that was revoked lets in: %v", r)
	}
	c.Holds(c.Client(time.Minute), load.Stop())
}

func TestARealVaultSignsTheCertificatesOfACluster(t *testing.T) {
	t.Parallel()
	vault := realvault.Start(t)
	role, proof := vault.PKI()
	signsAnew(t, signedBy(t, signer{vault.URL, vault.CA, role, proof}))
}

// signedBy starts a cluster of two nodes for which a Vault signs.
func signedBy(t *testing.T, vault signer) *harness.Cluster {
	t.Helper()
	dir, first := t.TempDir(), harness.FreeAddress(t)
	host, port, err := net.SplitHostPort(first)
	if err != nil {
		t.Fatal(err)
	}
	second := net.JoinHostPort(strings.TrimSuffix(host, "1")+"2", port)
	data, key := filepath.Join(dir, "host1", "data"), filepath.Join(dir, "admin.key")
	c := harness.Own(t, dir, "DEBVISOR_ADDR="+first+","+second, "DEBVISOR_CACERT="+filepath.Join(data, "ca.pem"), "DEBVISOR_KEY_FILE="+key)
	host1, host2 := c.Add("host1", first), c.Add("host2", second)
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("proof", vault.proof)
	write("vault.pem", vault.ca)
	for _, n := range c.Nodes {
		had := string(contentOf(t, n.ConfigFile()))
		write(filepath.Join(n.Name, "agent.hcl"), had+fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\ncredentials = %q\npki {\n address = %q\n ca = %q\n auth = \"approle\"\n role = %q\n file = \"proof\"\n}\n",
			dir, vault.url, filepath.Join(dir, "vault.pem"), vault.role))
	}
	c.Must(append([]string{"init", "--key-file", key, "--pki", host1.ConfigFile()}, place(host1)...)...)
	c.ReadKey(key)
	host1.Start()
	host1.Ready(harness.ReadyTimeout)
	c.Must(append([]string{"join", token(t, c) + "@" + first}, place(host2)...)...)
	host2.Start()
	host2.Ready(harness.ReadyTimeout)
	return c
}

// signsAnew has certificates made for a node and for a user, and returns what the
// commands of that user need.
func signsAnew(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	former := certificateOfNode(t, c, "host2")
	c.Must("node", "renew", "host2", "--revoke")
	if now := certificateOfNode(t, c, "host2"); now == former {
		t.Errorf("host2 still has certificate %s", former)
	}
	c.Must("user", "create", "ada", "--role", "viewer")
	mine := filepath.Join(t.TempDir(), "ada.pem")
	c.Must("certificate", "create", "ada", "--out", mine)
	asAda := []string{"DEBVISOR_ADDR=" + c.Nodes[0].Address, "DEBVISOR_CACERT=" + c.CAFile(), "DEBVISOR_CERT=" + mine, "DEBVISOR_KEY=", "DEBVISOR_KEY_FILE="}
	if r := harness.Run(t, asAda, "whoami"); r.Status != 0 || !strings.Contains(r.Stdout, "ada") {
		t.Errorf("a certificate from the Vault does not let in: %v", r)
	}
	return asAda
}

// certificateOfNode is the newest that is good.
func certificateOfNode(t *testing.T, c *harness.Cluster, node string) string {
	t.Helper()
	var list []api.Certificate
	if err := json.Unmarshal([]byte(c.Must("certificate", "list", "-o", "json").Stdout), &list); err != nil {
		t.Fatal(err)
	}
	var newest api.Certificate
	for _, cert := range list {
		if cert.Node == node && cert.RevokedAt.IsZero() && cert.Created > newest.Created {
			newest = cert
		}
	}
	return newest.Name
}
