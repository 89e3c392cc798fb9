//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// selfSignedFiles writes a certificate for the names, and its key.
func selfSignedFiles(t *testing.T, left time.Duration, names ...string) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: names, NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(left)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write := func(label string, der []byte) string {
		name := filepath.Join(t.TempDir(), "file.pem")
		if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	return write("CERTIFICATE", cert), write("PRIVATE KEY", private)
}

func TestAnUploadedCertificateIsServedByAllNodes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 4}) // one does not vote
	// serves waits until a client that trusts only that file can connect to every node; with an empty name, by its address.
	serves := func(trusted, name string, want bool) {
		t.Helper()
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: name, MinVersion: tls.VersionTLS13}
		config.RootCAs.AppendCertsFromPEM(contentOf(t, trusted))
		for _, n := range c.Nodes {
			harness.Until(t, 30*time.Second, n.Name+" serves the right certificate for "+name, func() (bool, string) {
				conn, err := tls.Dial("tcp", n.Address, config)
				if err == nil {
					_ = conn.Close()
				}
				return err == nil == want, fmt.Sprint(err)
			})
		}
	}
	first, firstKey := selfSignedFiles(t, 90*24*time.Hour, "cloud.test", "localhost")
	said := c.Must("certificate", "upload", first, firstKey, "--plan", "-o", "json").String()
	serves(first, "cloud.test", false)
	said += c.Must("certificate", "upload", firstKey, first).String()
	serves(first, "cloud.test", true)
	serves(c.CAFile(), "", true)
	serves(c.CAFile(), "localhost", true)

	second, secondKey := selfSignedFiles(t, 24*time.Hour, "*.test")
	expired, expiredKey := selfSignedFiles(t, -time.Hour, "cloud.test")
	ofNode, ofNodeKey := selfSignedFiles(t, time.Hour, "node1")
	for _, files := range [][]string{{second, firstKey}, {expired, expiredKey}, {ofNode, ofNodeKey}} {
		said += c.Wants(1, "certificate", "upload", files[0], files[1]).String()
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	all := c.Nodes
	for _, n := range all { // each one alone, without quorum
		n.Start()
		c.Nodes = []*harness.Node{n}
		serves(first, "cloud.test", true)
		n.Kill()
	}
	c.Nodes = all
	for _, n := range all {
		n.Start()
	}
	for _, n := range all {
		n.Ready(time.Minute)
	}
	serves(first, "cloud.test", true)

	c.Must("certificate", "upload", second, secondKey)
	serves(second, "cloud.test", true)
	contains(t, c.Run("health"), api.EventCertificateExpiring)
	said += c.Must("audit", "list", "--limit", "1000", "-o", "json").String()
	line := strings.Split(string(contentOf(t, firstKey)), "\n")[2]
	if strings.Contains(said, line) || strings.Contains(said, "PRIVATE KEY") ||
		bytes.Contains(contentOf(t, c.Nodes[0].LogFile()), []byte(line)) {
		t.Error("the private key was shown")
	}

	c.Must("certificate", "delete", "uploaded")
	serves(second, "cloud.test", false)
	if r := c.Run("health"); strings.Contains(r.Stdout, "uploaded") {
		t.Errorf("the condition has outlasted the certificate: %v", r)
	}
}
