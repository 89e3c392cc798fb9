package api

import "net/netip"

// RiskFallbackLink is the protection that a node has through its address in the fallback network.
const RiskFallbackLink = "fallback_link"

func (c *Config) checkFallbackNetwork(p *problems) {
	if c.FallbackNetwork == "" {
		return
	}
	subnet, err := netip.ParsePrefix(c.FallbackNetwork)
	ip := subnet.Addr()
	usable := (ip.IsGlobalUnicast() || ip.IsLoopback()) && !ip.Is4In6()
	if err != nil || !usable || subnet.Bits() == 0 || subnet.IsSingleIP() {
		_ = p.add("fallback_network", "is %.64q", c.FallbackNetwork).
			Allow("a subnet that is not link-local, e.g. 10.8.0.0/24")
	}
}
