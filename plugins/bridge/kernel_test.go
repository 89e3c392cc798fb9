//go:build lab && !race

package bridge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/lab"
)

// TestOnDebiansKernel runs the tests of this package, those of VLANs, of bonds
// and of firewalls among them, on the kernel that Debian ships: this machine's
// own may lack what they need. The race detector is left out: an emulated CPU
// is slow enough without.
func TestOnDebiansKernel(t *testing.T) {
	if lab.OnHost() {
		for _, one := range []struct {
			name string
			run  func(*testing.T)
		}{
			{"FirewallsFilterTheOverlay", firewallsFilterTheOverlay}, {"OverlayOverWireGuard", overlayOverWireGuard},
			{"FirewallsAreStateful", firewallsAreStateful}, {"ManyRulesAreAppliedAtOnce", manyRulesAreAppliedAtOnce},
			{"FirewallsOnNAT", firewallsOnNAT}, {"RulesAreReplacedAtOnce", rulesAreReplacedAtOnce}, {"WhatIsRelatedPasses", whatIsRelatedPasses},
			{"RulesWaitForTheirPorts", rulesWaitForTheirPorts},
			{"VLANsOfAFilteringBridge", func(t *testing.T) { vlansCarryGuests(t, true) }},
			{"VLANsOfAPlainBridge", func(t *testing.T) { vlansCarryGuests(t, false) }},
			{"VLANsAreTakenBack", vlansAreTakenBack}, {"VLANsSetTheirCarrierUp", vlansSetTheirCarrierUp}, {"GuestsPutOnNoTags", guestsPutOnNoTags}, {"BondsAreUplinks", bondsAreUplinks},
		} {
			t.Run(one.name, func(t *testing.T) {
				t.Parallel()
				one.run(t)
			})
		}
		return
	}
	t.Parallel()
	h := lab.Host{
		Modules: []string{"bridge", "8021q", "veth", "dummy", "bonding", "tun", "nf_conntrack_bridge", "nft_meta_bridge", "nft_ct", "nft_masq",
			"nft_chain_nat", "nft_reject_inet", "vxlan", "wireguard", "nft_fib_inet"},
		Programs: []string{"nft", "dnsmasq", "wg"},
		// Before QEMU 8.1, one CPU can run stale code while another patches the kernel, as it does when a socket asks for timestamps.
		QEMUArgs: []string{"-smp", "1"},
		Timeout:  20 * time.Minute, // on a busy machine
		Files:    map[string][]byte{"/etc/passwd": []byte("root:x:0:0:root:/root:/bin/sh\ndnsmasq:x:101:65534::/:/bin/false\nnobody:x:65534:65534::/:/bin/false\n")},
	}
	// The contract's test of VLANs is left out where the kernel has none.
	if r := h.Retest(t, ""); !strings.Contains(r.Printed, "--- PASS: TestNetworkKeepsItsContract/VLANsAreTriedAndKept ") {
		t.Error("VLANs were not tried on the host")
	}
}
