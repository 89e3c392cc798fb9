package api

// PublicIPv6 holds every address of IPv6 that may be on the public internet.
const PublicIPv6 = "2000::/3"

// Special is a block of addresses that are not on the public internet.
type Special struct{ Prefix, What string }

// Specials lists what the IANA registries of special-purpose addresses (RFC
// 6890, as of 2025) do not call globally reachable, and what embeds such an
// address. Of IPv6, everything outside PublicIPv6 belongs to them besides.
func Specials() []Special {
	return []Special{
		{"0.0.0.0/8", "an address of this host"}, {"10.0.0.0/8", "a private address"}, {"100.64.0.0/10", "a carrier-grade NAT address"},
		{"127.0.0.0/8", "a loopback address"}, {"169.254.0.0/16", "a link-local address, used by cloud metadata services"},
		{"172.16.0.0/12", "a private address"}, {"192.0.0.0/24", "a reserved address"}, {"192.0.2.0/24", "an address for documentation"},
		{"192.88.99.0/24", "a 6to4 relay address"}, {"192.168.0.0/16", "a private address"}, {"198.18.0.0/15", "an address for benchmarks"},
		{"198.51.100.0/24", "an address for documentation"}, {"203.0.113.0/24", "an address for documentation"},
		{"224.0.0.0/4", "a multicast address"}, {"240.0.0.0/4", "a reserved address"},
		{"2001::/23", "a reserved address"}, {"2001:db8::/32", "an address for documentation"},
		{"2002::/16", "a 6to4 address"}, {"3fff::/20", "an address for documentation"},
	}
}
