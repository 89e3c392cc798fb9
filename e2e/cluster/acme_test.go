//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const tsigKey = "YSBrZXkgZm9yIHRoZSB0ZXN0IHpvbmUgb25seSEhISE="

// testZone is the primary server of "test.". A name that begins with a node's name has that node's address.
type testZone struct {
	address string
	nodes   []*harness.Node
	mu      sync.Mutex
	records []*dns.TXT
}

func startZone(t *testing.T, nodes []*harness.Node) *testZone {
	z := &testZone{address: harness.FreeAddress(t), nodes: nodes}
	for _, network := range []string{"tcp", "udp"} {
		started := make(chan error, 2)
		server := &dns.Server{Addr: z.address, Net: network, Handler: z, TsigSecret: map[string]string{"acme.": tsigKey},
			NotifyStartedFunc: func() { started <- nil }, MsgAcceptFunc: func(dns.Header) dns.MsgAcceptAction { return dns.MsgAccept }}
		go func() { started <- server.ListenAndServe() }()
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Shutdown() })
	}
	return z
}

func (z *testZone) ServeDNS(w dns.ResponseWriter, r *dns.Msg) {
	z.mu.Lock()
	defer z.mu.Unlock()
	reply, q := new(dns.Msg).SetReply(r), r.Question[0]
	reply.Authoritative = true
	switch {
	case r.Opcode == dns.OpcodeUpdate && (r.IsTsig() == nil || w.TsigStatus() != nil || q.Name != "test."):
		reply.Rcode = dns.RcodeNotAuth
	case r.Opcode == dns.OpcodeUpdate:
		for _, rr := range r.Ns {
			txt := rr.(*dns.TXT)
			z.records = slices.DeleteFunc(z.records, func(have *dns.TXT) bool { return slices.Equal(have.Txt, txt.Txt) })
			if txt.Hdr.Class == dns.ClassINET {
				z.records = append(z.records, txt)
			}
		}
		reply.SetTsig("acme.", r.IsTsig().Algorithm, 300, time.Now().Unix())
	case q.Qtype == dns.TypeTXT:
		for _, txt := range z.records {
			if txt.Hdr.Name == q.Name {
				reply.Answer = append(reply.Answer, txt)
			}
		}
	case q.Qtype == dns.TypeA:
		for _, n := range z.nodes {
			if strings.HasPrefix(q.Name, n.Name+".") {
				reply.Answer = []dns.RR{&dns.A{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET}, A: net.ParseIP(ipOfNode(n))}}
			}
		}
	}
	_ = w.WriteMsg(reply)
}

func (z *testZone) count() int {
	z.mu.Lock()
	defer z.mu.Unlock()
	return len(z.records)
}

func ipOfNode(n *harness.Node) string { return n.Address[:strings.LastIndex(n.Address, ":")] }

func unusedPort(t *testing.T) int {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return l.Addr().(*net.TCPAddr).Port
}

func certificateTestFile(t *testing.T, name, text string) string {
	name = filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// acmeCluster is a cluster with Pebble as its ACME CA. All of it is on loopback.
type acmeCluster struct {
	*harness.Cluster
	t         *testing.T
	zone      *testZone
	limited   string // a directory that always reports a rate limit
	directory string
	port      int // where Pebble validates challenges
	roots     *x509.CertPool
}

func startACMECluster(t *testing.T, port int, validity time.Duration, devArgs ...string) *acmeCluster {
	if _, err := exec.LookPath("pebble"); err != nil {
		t.Skip("requires pebble")
	}
	c := &acmeCluster{Cluster: harness.Start(t, harness.Options{Args: devArgs}), t: t, port: port, roots: x509.NewCertPool()}
	limited := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "86400")
		http.Error(w, `{"type": "urn:ietf:params:acme:error:rateLimited"}`, http.StatusTooManyRequests)
	}))
	t.Cleanup(limited.Close)
	der, err := x509.MarshalPKCS8PrivateKey(limited.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	key := certificateTestFile(t, "key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
	cert := certificateTestFile(t, "cert.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: limited.Certificate().Raw})))
	listen, manage := fmt.Sprint("127.0.0.1:", unusedPort(t)), fmt.Sprint("127.0.0.1:", unusedPort(t))
	c.zone, c.limited, c.directory = startZone(t, c.Nodes), limited.URL, "https://"+listen+"/dir"
	if hosted := firstNameServer(c.Cluster); hosted != "" {
		c.zone.address = hosted
	}
	config := certificateTestFile(t, "pebble.json", fmt.Sprintf(`{"pebble": {"listenAddress": %q, "managementListenAddress": %q,
		"certificate": %q, "privateKey": %q, "httpPort": %d, "tlsPort": %d, "certificateValidityPeriod": %.0f}}`,
		listen, manage, cert, key, port, port, validity.Seconds()))
	pebble := harness.StartProcess(t, config+".log", []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0"},
		"pebble", "-strict", "-config", config, "-dnsserver", c.zone.address)
	harness.Until(t, time.Minute, "pebble has a root", func() (bool, string) {
		r, err := limited.Client().Get("https://" + manage + "/roots/0")
		if err != nil {
			return false, pebble.Log()
		}
		root, err := io.ReadAll(r.Body)
		return errors.Join(err, r.Body.Close()) == nil && c.roots.AppendCertsFromPEM(root), string(root)
	})
	for _, n := range c.Nodes {
		n.Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_ca = %q\n", cert))
	}
	return c
}

func (c *acmeCluster) apply(directory, body string) {
	c.t.Helper()
	c.Must("apply", "-f", certificateTestFile(c.t, "panel.hcl", fmt.Sprintf(
		"acme_certificate \"panel\" {\ndirectory = %q\naccept_terms = true\nemail = \"ops@mail.test\"\n%s\n}\n", directory, body)))
}

// onEveryNode has one name for each node, so that each has to answer a challenge.
func (c *acmeCluster) onEveryNode(challenge string) string {
	return fmt.Sprintf(`names = ["node1.%[1]s.test", "node2.%[1]s.test", "node3.%[1]s.test"]
		challenge = %[1]q
		port = %d`, challenge, c.port)
}

func (c *acmeCluster) byDNS(propagation string) string {
	return fmt.Sprintf(`names = ["dns.test", "*.dns.test"]
		challenge = "dns-01"
		dns {
		  server = %q
		  zone = "test"
		  key_name = "acme"
		  secret = secret("dns/tsig")
		  propagation = %q
		}`, c.zone.address, propagation)
}

func (c *acmeCluster) status(exit int, want ...string) {
	c.t.Helper()
	contains(c.t, c.Wants(exit, "acme-cert", "status", "panel", "--wait", "-o", "wide"), want...)
}

func servedSerial(n *harness.Node, config *tls.Config) (string, error) {
	conn, err := tls.Dial("tcp", n.Address, config)
	if err != nil {
		return "", err
	}
	return conn.ConnectionState().PeerCertificates[0].SerialNumber.Text(16), conn.Close()
}

// served waits until all nodes serve one trusted certificate other than old, and returns its serial number.
func (c *acmeCluster) served(host, old string) (serial string) {
	c.t.Helper()
	harness.Until(c.t, time.Minute, "all nodes serve "+host, func() (bool, string) {
		for i, n := range c.Nodes {
			got, err := servedSerial(n, &tls.Config{ServerName: host, RootCAs: c.roots})
			if err != nil || got == old || i > 0 && got != serial {
				return false, fmt.Sprint(n.Name, " ", got, " ", err)
			}
			serial = got
		}
		return true, ""
	})
	return serial
}

func TestACMEWithEachChallengeType(t *testing.T) {
	t.Parallel()
	c := startACMECluster(t, unusedPort(t), 24*time.Hour)
	follower := c.Others(c.Leader())[0]
	address := net.JoinHostPort(ipOfNode(follower), fmt.Sprint(c.port))
	taken, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = http.Serve(taken, http.NotFoundHandler()) }()
	c.apply(c.directory, c.onEveryNode(api.ChallengeHTTP))
	c.status(1, "failed", follower.Name+" could not answer", "address already in use")
	_ = taken.Close()
	c.Must("acme-cert", "renew", "panel")
	for _, challenge := range []string{api.ChallengeHTTP, api.ChallengeTLSALPN} {
		c.apply(c.directory, c.onEveryNode(challenge))
		c.status(0, "valid")
		c.served("node2."+challenge+".test", "")
		if conn, err := net.Dial("tcp", address); err == nil {
			t.Errorf("the port of %s stays open", challenge)
			_ = conn.Close()
		}
	}

	c.Must("secret", "put", "dns/tsig", "--file", certificateTestFile(t, "tsig", "d3Jvbmc="))
	c.apply(c.directory, c.byDNS("1ms"))
	c.status(1, "NOTAUTH")
	c.served("node2.tls-alpn-01.test", "")
	c.Must("secret", "put", "dns/tsig", "--file", certificateTestFile(t, "tsig", tsigKey+"\n"))
	c.apply(c.directory, c.byDNS("30m"))
	harness.Until(t, time.Minute, "both records exist", func() (bool, string) { return c.zone.count() == 2, "" })
	c.apply(c.directory, c.byDNS("1ms")) // supersedes the order that waits
	c.status(0, "valid")
	serial := c.served("any.dns.test", "")
	if n := c.zone.count(); n != 0 {
		t.Errorf("%d TXT records are left", n)
	}
	own, err := servedSerial(follower, &tls.Config{ServerName: "dns.test", NextProtos: []string{"h2", api.ProtocolTrustsCA},
		InsecureSkipVerify: true})
	if err != nil || own == serial {
		t.Errorf("a client of the cluster's CA did not get the node's certificate: %v", err)
	}
	harness.Until(t, time.Minute, "the audit log has the certificate", func() (bool, string) {
		records := c.Must("audit", "list", "--verb", "certificate.log", "-o", "json")
		return strings.Contains(records.Stdout, serial) && strings.Contains(records.Stdout, "*.dns.test"), records.Stdout
	})
	c.survivesARateLimit(serial)
}

func (c *acmeCluster) survivesARateLimit(serial string) {
	c.apply(c.limited, c.byDNS("1ms"))
	c.status(1, "rateLimited")
	harness.Until(c.t, time.Minute, "the alert fires", func() (bool, string) {
		r := c.Run("alert", "list", "-o", "wide")
		return strings.Contains(r.Stdout, "certificate-failed"), r.String()
	})
	c.Leader().Configure("")
	if got := c.served("dns.test", ""); got != serial {
		c.t.Errorf("the nodes serve %s, want %s", got, serial)
	}
	hasText(c.t, metricsOf(c.t, c.Cluster), `debvisor_managed_certificate_failures{kind="acme_certificate",name="panel",node=""} 1`)
	contains(c.t, c.Must("why", "acme_certificate/panel", "-o", "json"), "certificate "+serial+" was issued", "the renewal failed")
	c.Must("acme-cert", "delete", "panel", "--yes")
	harness.Until(c.t, time.Minute, "it is no longer served", func() (bool, string) {
		got, err := servedSerial(c.Nodes[0], &tls.Config{ServerName: "dns.test", InsecureSkipVerify: true})
		return err == nil && got != serial, got
	})
}

func TestACMERenewsThroughTheAPIPortAndSurvivesItsLeader(t *testing.T) {
	t.Parallel()
	c := startACMECluster(t, 7443, 45*time.Second)
	c.apply(c.directory, c.onEveryNode(api.ChallengeTLSALPN))
	c.status(0, "valid")
	c.served("node1.tls-alpn-01.test", c.served("node1.tls-alpn-01.test", ""))

	c.Must("secret", "put", "dns/tsig", "--file", certificateTestFile(t, "tsig", tsigKey))
	c.apply(c.directory, c.byDNS("5s"))
	harness.Until(t, time.Minute, "the order has begun", func() (bool, string) { return c.zone.count() > 0, "" })
	c.Leader().Configure("")
	c.served("dns.test", "")
}

func TestServiceCertificatesRotateOnNodesThatAllowIt(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	allow := func(n *harness.Node) {
		n.Configure(fmt.Sprintf("host_commands = true\nhost_root = %q\n", filepath.Join(n.Dir, "root")))
	}
	allow(c.Nodes[0])
	c.Must("apply", "-f", certificateTestFile(t, "web.hcl", `service_certificate "web" {
		names     = ["{node}.web.test"]
		directory = "/srv/web"
		ttl       = "1m"
		reload    = ["sh", "-c", "cd $DEBVISOR_HOST_ROOT/srv/web && cat cert.pem >>loaded"]
	}`))
	contains(t, c.Wants(1, "service-cert", "status", "web", "--wait", "-o", "wide"),
		"valid on node1", "failed on node2", "host_commands")
	allow(c.Nodes[1])
	for i, want := range []int{2, 1} {
		harness.Until(t, time.Minute, "the certificate is rotated", func() (bool, string) {
			loaded := hostFile(c.Nodes[i], "srv/web/loaded")
			return strings.Count(loaded, "BEGIN") >= want, loaded
		})
	}
}
