//go:build e2e

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// accepts reports whether the node accepts a message that is signed with the key of the zone.
func (c *dnsCluster) accepts(n *harness.Node, message *dns.Msg) bool {
	client := dns.Client{Net: "tcp", Timeout: time.Minute, TsigSecret: map[string]string{"shop.": shopKey}}
	reply, _, err := client.Exchange(message.SetTsig("shop.", dns.HmacSHA256, 300, time.Now().Unix()), c.server(n))
	return err == nil && reply.Rcode == dns.RcodeSuccess
}

func (c *dnsCluster) awaitKey(valid bool) {
	c.t.Helper()
	for _, n := range c.Nodes {
		harness.Until(c.t, time.Minute, fmt.Sprintf("the key is valid on %s: %v", n.Name, valid), func() (bool, string) {
			update := new(dns.Msg).SetUpdate("shop.test.")
			update.Insert([]dns.RR{&dns.TXT{Hdr: dns.RR_Header{Name: "a.dyn.shop.test.", Rrtype: dns.TypeTXT}, Txt: []string{"token"}}})
			updates := c.accepts(n, update)
			transfers := c.accepts(n, new(dns.Msg).SetAxfr("shop.test."))
			return updates == valid && transfers == valid, fmt.Sprintf("updates: %v, transfers: %v", updates, transfers)
		})
		c.await(c.server(n), "www", dns.TypeA, "192.0.2.1")
	}
}

func TestATSIGKeyThatIsDeletedInVaultStopsWorking(t *testing.T) {
	t.Parallel()
	c := startDNSCluster(t, 3)
	s := newVaultSiteIn(t, c.Cluster)
	s.vault.Put("default/dns", map[string]any{"key": shopKey})
	c.Must("apply", "--yes", "-f", c.file("shop.hcl", strings.Replace(shopZone, "dns/shop", "vault/dns#key", 1)))
	c.awaitKey(true)

	s.vault.Do("DELETE", "secret/data/debvisor/default/dns", nil)
	s.says(1, "secret-store test vault", "was deleted")
	c.awaitKey(false)

	s.vault.Do("POST", "secret/undelete/debvisor/default/dns", map[string]any{"versions": []int{1}})
	c.awaitKey(true)

	s.vault.Put("default/dns", map[string]any{"other": "field"})
	s.says(1, "secret-store test vault", "no field key")
	c.awaitKey(false)

	s.vault.Put("default/dns", map[string]any{"key": shopKey})
	c.awaitKey(true)
}
