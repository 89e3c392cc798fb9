//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func requireDNSTool(t *testing.T, name string) {
	if _, err := exec.LookPath(name); err != nil {
		t.Skip("requires " + name)
	}
}

// startSecondary runs Knot with every node as a primary. It accepts only signed NOTIFY messages from their addresses.
func (c *dnsCluster) startSecondary() (address string, _ *harness.Process) {
	address = harness.FreeAddress(c.t)
	dir := harness.ShortDir(c.t)
	var remotes, names []string
	for _, n := range c.Nodes {
		names = append(names, n.Name)
		remotes = append(remotes, fmt.Sprintf("  - id: %s\n    address: %s@%s\n    key: shop\n", n.Name, ipOfNode(n), c.port))
	}
	config := c.file("knot.conf", fmt.Sprintf(`server:
  rundir: %[1]s
  listen: %[2]s
log:
  - target: stderr
    any: info
database:
  storage: %[1]s
key:
  - id: shop
    algorithm: hmac-sha256
    secret: %[3]s
remote:
%[4]sacl:
  - id: primaries
    remote: [%[5]s]
    action: notify
zone:
  - domain: shop.test
    storage: %[1]s
    master: [%[5]s]
    acl: primaries
`, dir, strings.Replace(address, ":", "@", 1), shopKey, strings.Join(remotes, ""), strings.Join(names, ", ")))
	knot := harness.StartProcess(c.t, config+".log", nil, "knotd", "-c", config)
	c.await(address, "www", dns.TypeA, "192.0.2.1")
	return address, knot
}

func (c *dnsCluster) awaitCondition(code, state string) {
	c.t.Helper()
	harness.Until(c.t, time.Minute, code+" is "+state, func() (bool, string) {
		var why api.Explanation
		decode(c.t, c.Must("why", "dns_zone/shop", "-o", "json"), &why)
		for _, condition := range why.Conditions {
			if condition.Code == code && condition.State == state {
				c.t.Log(condition.Reason)
				return true, ""
			}
		}
		return false, fmt.Sprint(why.Conditions)
	})
}

func TestDNSSecondaryFollowsAfterALeaderChangeAndARestore(t *testing.T) {
	requireDNSTool(t, "knotd")
	c := startDNSCluster(t, 3)
	secondary, knot := c.startSecondary()
	c.Must("dns", "zone", "set", "shop", "--notify", secondary)
	follows := func(vm string) {
		t.Helper()
		c.Must("vm", "create", vm, "--memory", "64MiB", "--network", "lan", "--off")
		took := c.await(secondary, vm, dns.TypeA, "10.80.0.")
		t.Logf("Knot answered for %s after %v", vm, took)
		if took > 2*time.Second {
			t.Errorf("want at most 2s:\n%s", knot.Log())
		}
	}
	follows("first")
	c.awaitStates("current current current current")
	c.awaitCondition(api.EventDNSSecondaryLag, api.ConditionOK)
	passphrase := c.file("passphrase", "canary correct horse battery")
	c.Must("cluster", "backup", "--out", passphrase+".backup", "--passphrase-file", passphrase)

	leader := c.Leader()
	leader.Kill()
	c.Leader(c.Others(leader)...)
	follows("second")

	c.Shutdown()
	home := t.TempDir()
	address := c.Nodes[0].Address
	c.Cluster = harness.Own(t, home, "DEBVISOR_ADDR="+address, "DEBVISOR_KEY="+c.Key(),
		"DEBVISOR_CACERT="+filepath.Join(home, "fresh", "data", "ca.pem"))
	n := c.Add("fresh", address)
	n.Append(fmt.Sprintf("dns_listen = [%q]\n", c.server(n)))
	restore := c.Must(append([]string{"cluster", "restore", passphrase + ".backup", "--passphrase-file", passphrase}, place(n)...)...)
	if !strings.Contains(restore.Stderr, "dns zone ds") {
		t.Errorf("no note about DNSSEC keys: %v", restore)
	}
	n.Start()
	c.awaitStates("current failing") // this node may not contact loopback addresses yet
	c.await(secondary, "second", dns.TypeA, "10.80.0.")
	n.Configure("outbound_allow = [\"127.0.0.0/8\"]\n")
	c.await(secondary, "second", dns.TypeA, "NXDOMAIN")
	follows("third")

	knot.Kill()
	c.Must("dns", "record", "set", "shop", "late", "A", "192.0.2.9")
	c.awaitCondition(api.EventDNSSecondaryLag, api.ConditionFailing)
}

// nsupdate expects success, or a failure that mentions refusal.
func (c *dnsCluster) nsupdate(n *harness.Node, key, lines, refusal string) {
	c.t.Helper()
	if key != "" {
		key = "key hmac-sha256:" + key + "\n"
	}
	script := c.file("script", fmt.Sprintf("server %s %s\n%szone shop.test\n%s\nsend\n", ipOfNode(n), c.port, key, lines))
	result := harness.RunProgram(c.t, nil, "nsupdate", "-u", "20", script)
	if (result.Status == 0) != (refusal == "") || !strings.Contains(result.Stdout+result.Stderr, refusal) {
		c.t.Errorf("%q through %s: %v; want %q", lines, n.Name, result, refusal)
	}
}

func TestDNSUpdatesWorkThroughAnyNodeAndKeysStayOnSelectedOnes(t *testing.T) {
	requireDNSTool(t, "nsupdate")
	c := startDNSCluster(t, 4)
	c.Must("secret", "put", "dns/other", "--file", c.file("key", tsigKey))
	c.Must("apply", "-f", c.file("shop.hcl", shopZone+`
		dns_zone "other" {
		  domain = "other.test"
		  key "other" {
		    secret = secret("dns/other")
		    update = ["*"]
		  }
		}`))
	const key = "shop " + shopKey
	nonVoter := c.Nodes[3]
	c.Must("cluster", "set", "--dns-nodes", "node1")
	c.Must("dns", "record", "set", "shop", "new", "A", "192.0.2.9")
	c.await(c.server(nonVoter), "other.test.", dns.TypeSOA, "NOERROR")
	c.await(c.server(nonVoter), "www", dns.TypeA, "SERVFAIL")
	c.awaitCondition(api.EventDNSNotServed, api.ConditionFailing)
	for _, n := range c.Nodes {
		name := n.Name + ".dyn.shop.test."
		add := "prereq nxdomain " + name + "\nadd " + name + " 1 A 192.0.2.7"
		c.nsupdate(n, "", add, "REFUSED")
		c.nsupdate(n, "other "+tsigKey, add, "BADKEY")
		c.nsupdate(n, "shop "+tsigKey, add, "BADSIG")
		c.nsupdate(n, key, "add mail.shop.test 1 A 192.0.2.7", "REFUSED")
		c.nsupdate(n, key, "delete www.shop.test", "REFUSED") // a file manages it
		c.nsupdate(n, key, add, "")
		if got := c.ask(c.server(n), name, dns.TypeA); n != nonVoter && !strings.Contains(got, "192.0.2.7") {
			t.Errorf("%s confirmed an update that it does not serve:\n%s", n.Name, got)
		}
		c.nsupdate(n, key, add, "YXDOMAIN")
	}
	contains(t, c.Must("history", "dns_record/shop-node4-dyn-a"), "tsig:default/shop/shop")
	var log []api.Record
	decode(t, c.Must("audit", "list", "-o", "json", "--limit", "1000"), &log)
	if !slices.ContainsFunc(log, func(r api.Record) bool { return r.Op == "dns_zone.update" && r.Origin != nil && r.Origin.From != "" }) {
		t.Error("the audit log does not name the client")
	}

	c.Must("cluster", "set", "--dns-nodes", nonVoter.Name)
	c.await(c.server(nonVoter), "node4.dyn", dns.TypeA, "192.0.2.7")
	c.awaitCondition(api.EventDNSNotServed, api.ConditionOK)

	c.Must("secret", "put", "dns/shop", "--file", c.file("key", tsigKey))
	c.nsupdate(nonVoter, key, "delete node4.dyn.shop.test", "BADSIG")
	c.Leader().Kill()
	c.nsupdate(nonVoter, "shop "+tsigKey, "delete node4.dyn.shop.test", "")
	c.await(c.server(nonVoter), "node4.dyn", dns.TypeA, "NXDOMAIN")
}

func (c *dnsCluster) signingKeys() []api.DNSSECKey {
	var status api.DNSSECStatus
	decode(c.t, c.Must("dns", "zone", "ds", "shop", "-o", "json"), &status)
	return status.Keys
}

// validate has delv check an answer and both kinds of denial, with the DS record of a key as its only trust anchor.
func (c *dnsCluster) validate(key api.DNSSECKey, nodes ...*harness.Node) {
	c.t.Helper()
	ds := strings.Fields(key.DS)
	anchor := c.file("anchor", fmt.Sprintf("trust-anchors { shop.test. static-ds %s %q; };\n", strings.Join(ds[:3], " "), ds[3]))
	for _, n := range nodes {
		for _, q := range [][2]string{{"www", "A"}, {"www", "MX"}, {"missing", "A"}} {
			result := harness.RunProgram(c.t, nil, "delv", "@"+ipOfNode(n), "-p", c.port, "-a", anchor, "+root=shop.test", q[0]+".shop.test", q[1])
			if !strings.Contains(result.Stdout, "fully validated") {
				c.t.Fatalf("key %d on %s: %v", key.Tag, n.Name, result)
			}
		}
	}
}

func TestDNSAnswersValidateThroughoutAKeyRotation(t *testing.T) {
	requireDNSTool(t, "delv")
	c := startDNSCluster(t, 3)
	old := c.signingKeys()[0]
	c.validate(old, c.Nodes...)
	c.Must("dns", "zone", "rotate-key", "shop")
	c.validate(old, c.Nodes...)
	fresh := c.signingKeys()[1]
	c.validate(fresh, c.Nodes...)
	c.Must("dns", "zone", "ds", "shop", "--confirm", "--ds-ttl", "3s")
	leader := c.Leader()
	leader.Kill()
	others := c.Others(leader)
	c.Leader(others...)
	harness.Until(t, time.Minute, "the old key is retired", func() (bool, string) {
		c.validate(fresh, others...)
		keys := c.signingKeys()
		return len(keys) == 1, fmt.Sprint(keys)
	})
	c.await(c.server(others[0]), "shop.test.", dns.TypeDNSKEY, "ANSWER: 2,")
	c.validate(fresh, others...)
	c.awaitCondition(api.EventDNSSECExpiring, api.ConditionOK)
}

func TestDNSNodeThatRestartsAloneGivesSignedAnswers(t *testing.T) {
	requireDNSTool(t, "delv")
	c := startDNSCluster(t, 3)
	key := c.signingKeys()[0]
	alone := c.Nodes[0]
	c.Must("dns", "record", "set", "shop", "last", "A", "192.0.2.9")
	c.await(c.server(alone), "last", dns.TypeA, "192.0.2.9")
	for _, n := range c.Others(alone) {
		n.Kill()
	}
	c.awaitStates("current unknown unknown")
	c.validate(key, alone)
	alone.Kill()
	alone.Start()
	t.Logf("answered %v after the start", c.await(c.server(alone), "last", dns.TypeA, "192.0.2.9"))
	c.validate(key, alone)
	c.nsupdate(alone, "shop "+shopKey, "add a.dyn.shop.test 1 A 192.0.2.7", "SERVFAIL")
	c.validate(key, alone)

	taken, err := net.ListenPacket("udp", c.server(c.Nodes[1]))
	if err != nil {
		t.Fatal(err)
	}
	c.Nodes[1].Start()
	c.awaitStates("current failing unknown")
	_ = taken.Close()
	c.Must("dns", "record", "set", "shop", "last", "A", "192.0.2.10")
	c.await(c.server(alone), "last", dns.TypeA, "192.0.2.10")
	c.awaitStates("current current unknown")

	c.Nodes[1].Kill()
	alone.Kill()
	c.Must("recover", "--config", alone.ConfigFile(), "--yes")
	alone.Start()
	alone.Ready(time.Minute)
	c.Must("dns", "record", "set", "shop", "last", "A", "192.0.2.11")
	c.await(c.server(alone), "last", dns.TypeA, "192.0.2.11")
	c.validate(key, alone)
}

// sendDamagedUpdates sends copies of an update with the wrong key, each with one random byte, until ctx ends.
func sendDamagedUpdates(ctx context.Context, t *testing.T, server string) {
	update := new(dns.Msg).SetUpdate("shop.test.").SetTsig("shop.", dns.HmacSHA256, 300, time.Now().Unix())
	packed, _, err := dns.TsigGenerate(update, tsigKey, "", false)
	if err != nil {
		t.Error(err)
		return
	}
	conn, err := net.Dial("udp", server)
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = conn.Close() }()
	for ctx.Err() == nil {
		for range 20 {
			damaged := append([]byte(nil), packed...)
			damaged[rand.IntN(len(damaged))] = byte(rand.Int())
			_, _ = conn.Write(damaged) // a full socket drops it
		}
		harness.Pause(time.Millisecond)
	}
}

func TestDNSLoadExpiresNoLease(t *testing.T) {
	requireDNSTool(t, "dnsperf")
	c := startDNSCluster(t, 3)
	leases := func() (text string) {
		nodes, err := client.Resource[api.Node](c.Client(time.Minute), api.KindNode).All(t.Context(), client.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range nodes.Items {
			text += fmt.Sprintln(n.Name, n.Lease, n.Epoch)
		}
		return text
	}
	before := leases()
	queries := c.file("queries", "www.shop.test A\nmissing.shop.test A\nshop.test ANY\nelsewhere.test A\n")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var load sync.WaitGroup
	for _, n := range c.Nodes {
		load.Go(func() { sendDamagedUpdates(ctx, t, c.server(n)) })
		load.Go(func() {
			result := harness.RunProgram(t, nil, "dnsperf", "-s", ipOfNode(n), "-p", c.port, "-d", queries, "-D", "-l", "30", "-q", "500", "-t", "1")
			_, statistics, _ := strings.Cut(result.Stdout, "Statistics:")
			t.Log(strings.Join(strings.Fields(statistics), " "))
			if !strings.Contains(statistics, "NOERROR") {
				t.Errorf("dnsperf got no answers: %s", result.Stderr)
			}
		})
	}
	load.Wait()
	if after := leases(); after != before {
		t.Errorf("leases before:\n%safter:\n%s", before, after)
	}
	if log := c.Must("audit", "list", "-o", "json", "--limit", "1000").Stdout; strings.Contains(log, "dns_zone.update") {
		t.Error("an unauthenticated update reached the log")
	}
	c.awaitStates("current current current")
}

func TestDNSChallengeOfACMEWorksAgainstAHostedZone(t *testing.T) {
	c := startACMECluster(t, unusedPort(t), 24*time.Hour, "--dns")
	c.Must("secret", "put", "dns/tsig", "--file", certificateTestFile(t, "tsig", tsigKey))
	c.Must("apply", "-f", certificateTestFile(t, "zone.hcl", `dns_zone "test" {
		  domain = "test"
		  key "acme" {
		    secret = secret("dns/tsig")
		    update = ["_acme-challenge.*"]
		  }
		}`))
	c.apply(c.directory, c.byDNS("1s"))
	c.status(0)
	c.served("www.dns.test", "")
	harness.Until(t, time.Minute, "the challenges are removed", func() (bool, string) {
		records := c.Must("dns", "record", "list", "test").Stdout
		return !strings.Contains(records, "TXT"), records
	})
}
