//go:build e2e

package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestHostsWithoutAVoteProveWhoAsks: a guest that broke out of its host has the host's
// certificate, and opens no console with it. Users go on to reach their VMs through such a host.
func TestHostsWithoutAVoteProveWhoAsks(t *testing.T) {
	t.Parallel()
	c, voter := startWithOneVoter(t)
	hosts := c.Others(voter)
	c.Must("vm", "create", "web", "--cpus", "1", "--memory", "128MiB", "--node", hosts[0].Name, "--wait")
	for _, node := range []*harness.Node{hosts[1], voter} {
		at := []string{"--addr", node.Address}
		c.Must(append(at, "vm", "console", "web", "--replay", "--no-input", "--until", "GUEST-READY", "--timeout", "1m")...)
		c.Must(append(at, "vm", "screenshot", "web", "-f", filepath.Join(t.TempDir(), "web.png"))...)
		contains(t, c.Must(append(at, "vm", "log", "web", "--grep", "GUEST-READY")...), "GUEST-READY")
		contains(t, c.Must(append(at, "vm", "guest", "info", "web")...), "simulated")
		ticket, err := c.Client(20*time.Second, node).ConsoleTicket(t.Context(), "", "web", api.ConsoleVNC)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		conn, err := openWithTicket(ctx, t, c, node, ticket)
		if err != nil {
			t.Errorf("the display through %s: %v", node.Name, err)
		} else {
			_ = conn.CloseNow()
		}
		cancel()
	}
	var vm api.VM
	decode(t, c.Must("vm", "show", "web", "-o", "json"), &vm)
	for _, to := range []*harness.Node{hosts[0], voter} {
		for service, argument := range map[string]string{"console": `{"vm":%q}`, "screenshot": `%q`, "console-log": `{"vm":%q}`, "guest": `{"vm":%q,"request":{}}`} {
			if err := bareTunnel(t, c, hosts[1], to, service, fmt.Sprintf(argument, vm.ID)); err == nil || err.Code != api.CodeUnavailable ||
				!strings.Contains(err.Message, "did not prove the caller's identity") {
				t.Errorf("%s of %s with the certificate of %s alone: got %v", service, to.Name, hosts[1].Name, err)
			}
		}
	}
	harness.Until(t, time.Minute, "the journal has the refusals", func() (bool, string) {
		r := c.Run("audit", "list", "--actor", "node:"+hosts[1].Name, "--outcome", "refused", "-o", "json")
		return strings.Contains(r.Stdout, "supplied no credentials for the caller") && strings.Contains(r.Stdout, "default/web"), r.String()
	})
}

func startWithOneVoter(t *testing.T) (*harness.Cluster, *harness.Node) {
	c := harness.Start(t, harness.Options{})
	file := filepath.Join(t.TempDir(), "voters.hcl")
	if err := os.WriteFile(file, []byte("config \"cluster\" {\n  voters = 1\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("apply", "-f", file, "--yes")
	var voter *harness.Node
	harness.Until(t, 2*time.Minute, "one node votes", func() (bool, string) {
		r, voters := c.Run("cluster", "status", "-o", "json"), 0
		var status api.ClusterStatus
		if err := json.Unmarshal([]byte(r.Stdout), &status); err != nil {
			return false, r.String()
		}
		for _, m := range status.Members {
			if m.Voter {
				voter = c.Node(m.Name)
				voters++
			}
		}
		return voters == 1, r.Stdout
	})
	return c, voter
}

// bareTunnel asks a node for a service with another one's certificate, and returns its refusal.
func bareTunnel(t *testing.T, c *harness.Cluster, from, to *harness.Node, service, argument string) *api.Error {
	t.Helper()
	ca, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	own, err := tls.LoadX509KeyPair(filepath.Join(from.DataDir(), "node.pem"), filepath.Join(from.DataDir(), "node-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: pool, Certificates: []tls.Certificate{own}, NextProtos: []string{"debvisor-tunnel"}}}
	conn, err := dialer.DialContext(t.Context(), "tcp", to.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	var answer struct{ Error *api.Error }
	if _, err := fmt.Fprintf(conn, `{"service":%q,"argument":%s}`+"\n", service, argument); err != nil {
		t.Fatal(err)
	}
	if err := json.NewDecoder(conn).Decode(&answer); err != nil {
		t.Fatalf("%s: %v", service, err)
	}
	return answer.Error
}
