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

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const shopKey = "dGhlIGtleSBvZiBzaG9wLnRlc3QsIGZvciB0ZXN0cyE="

const shopZone = `
network "lan" {
  driver  = "nat"
  subnets = ["10.80.0.0/24"]
}
dns_zone "shop" {
  domain      = "shop.test"
  nameservers = ["ns.provider.test"]
  networks    = ["lan"]
  dnssec      = true
  ttl         = "2s"
  key "shop" {
    secret   = secret("dns/shop")
    transfer = true
    update   = ["*.dyn", "www"]
  }
}
dns_record "www" {
  zone   = "shop"
  host   = "www"
  type   = "A"
  values = ["192.0.2.1"]
}`

// dnsCluster hosts the signed zone shop.test on every node.
type dnsCluster struct {
	*harness.Cluster
	t    *testing.T
	port string
}

func firstNameServer(c *harness.Cluster) string {
	for _, line := range c.Env {
		if address, ok := strings.CutPrefix(line, "DEBVISOR_DNS="); ok {
			return address
		}
	}
	return ""
}

func startDNSCluster(t *testing.T, nodes int) *dnsCluster {
	c := &dnsCluster{Cluster: harness.Start(t, harness.Options{Nodes: nodes, Args: []string{"--dns"}}), t: t}
	_, port, err := net.SplitHostPort(firstNameServer(c.Cluster))
	if err != nil {
		t.Fatalf("DEBVISOR_DNS: %v", err)
	}
	c.port = port
	c.Must("secret", "put", "dns/shop", "--file", c.file("key", shopKey+"\n"))
	c.Must("apply", "-f", c.file("shop.hcl", shopZone))
	for _, n := range c.Nodes {
		c.await(c.server(n), "www", dns.TypeA, "RRSIG")
	}
	return c
}

func (c *dnsCluster) file(name, text string) string {
	path := filepath.Join(c.t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
	return path
}

func (c *dnsCluster) server(n *harness.Node) string {
	host, _, _ := net.SplitHostPort(n.Address)
	return net.JoinHostPort(host, c.port)
}

// ask returns the response as text. A host with a final dot is absolute.
func (c *dnsCluster) ask(server, host string, recordType uint16) string {
	if !dns.IsFqdn(host) {
		host += ".shop.test."
	}
	reply, err := dns.Exchange(new(dns.Msg).SetQuestion(host, recordType).SetEdns0(1232, true), server)
	if err != nil {
		return err.Error()
	}
	return reply.String()
}

func (c *dnsCluster) await(server, host string, recordType uint16, want string) time.Duration {
	c.t.Helper()
	return harness.Until(c.t, time.Minute, fmt.Sprintf("%s answers %s with %s", server, host, want), func() (bool, string) {
		got := c.ask(server, host, recordType)
		return strings.Contains(got, want), got
	})
}

// awaitStates waits for the states of the nodes and then the secondaries of the zone.
func (c *dnsCluster) awaitStates(want string) {
	c.t.Helper()
	harness.Until(c.t, time.Minute, "dns status shows "+want, func() (bool, string) {
		result := c.Run("dns", "status", "shop", "-o", "json")
		var status api.DNSStatus
		if json.Unmarshal([]byte(result.Stdout), &status) != nil || len(status.Zones) != 1 {
			return false, result.String()
		}
		var states []string
		for _, server := range status.Zones[0].Servers {
			states = append(states, server.State)
		}
		return strings.Join(states, " ") == want, result.Stdout
	})
}

func TestDNSZoneIsSignedServedAndUpdated(t *testing.T) {
	c := startDNSCluster(t, 1)
	server := firstNameServer(c.Cluster)
	update := new(dns.Msg).SetUpdate("shop.test.")
	update.Insert([]dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: "a.dyn.shop.test.", Rrtype: dns.TypeTXT}, Txt: []string{"token"}}})
	update.SetTsig("shop.", dns.HmacSHA256, 300, time.Now().Unix())
	client := dns.Client{Net: "tcp", Timeout: time.Minute, TsigSecret: map[string]string{"shop.": shopKey}}
	if reply, _, err := client.Exchange(update, server); err != nil || reply.Rcode != dns.RcodeSuccess {
		t.Fatalf("update: %v, %v", reply, err)
	}
	c.await(server, "a.dyn", dns.TypeTXT, "token")
	c.awaitStates("current")
}
