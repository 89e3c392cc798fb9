package api

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// DNS names are stored in lower case and without the final dot. A byte that is not in DNSNameChars is written as \DDD, so every
// name has one spelling, and every dot separates two labels. A host is a name relative to its zone.
const (
	DNSNameChars     = "abcdefghijklmnopqrstuvwxyz0123456789-_*/"
	DNSApex          = "@" // the host that stands for the zone's own domain
	DNSNameBytesMax  = 253
	DNSLabelBytesMax = 63
)

// DNSName joins a host and the domain of its zone.
func DNSName(host, domain string) string {
	if host == DNSApex {
		return domain
	}
	return host + "." + domain
}

// DNSHost is the reverse of DNSName. ok is false for a name outside the domain.
func DNSHost(name, domain string) (host string, ok bool) {
	if name == domain {
		return DNSApex, true
	}
	return strings.CutSuffix(name, "."+domain)
}

// DNSWithin reports whether a name is the domain or lies below it.
func DNSWithin(name, domain string) bool {
	_, ok := DNSHost(name, domain)
	return ok
}

// DNSReverseName is the name of the PTR record of an address.
func DNSReverseName(address netip.Addr) string {
	var name []byte
	for _, b := range slices.Backward(address.AsSlice()) {
		if address.Is4() {
			name = fmt.Appendf(name, "%d.", b)
		} else {
			name = fmt.Appendf(name, "%x.%x.", b&0xf, b>>4)
		}
	}
	if address.Is4() {
		return string(name) + "in-addr.arpa"
	}
	return string(name) + "ip6.arpa"
}

// DNSSerialAfter reports whether serial a is newer than b (RFC 1982).
func DNSSerialAfter(a, b uint32) bool { return int32(a-b) > 0 }

// DNSNameBytes is the length of a valid name without its escapes.
func DNSNameBytes(name string) int { return len(name) - 3*strings.Count(name, `\`) }

// DNSRecordName chooses an object name, such as shop-www-a, for a record set that its author has not named.
func DNSRecordName(zone, host, recordType string, taken func(name string) bool) string {
	words := strings.FieldsFunc(strings.ToLower(zone+"-"+strings.ReplaceAll(host, "*", "wildcard")+"-"+recordType), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < '0' || r > '9')
	})
	name := strings.Join(words, "-")
	stem := strings.TrimRight(name[:min(len(name), NameLengthMax-len("-01234567"))], "-")
	for attempt := 0; len(name) > NameLengthMax || taken(name); attempt++ {
		digest := sha256.Sum256(fmt.Appendf(nil, "%s %s %s %d", zone, host, recordType, attempt))
		name = fmt.Sprintf("%s-%x", stem, digest[:4])
	}
	return name
}

func isDNSName(name string) bool {
	for label := range strings.SplitSeq(name, ".") {
		if !isDNSLabel(label) {
			return false
		}
	}
	return DNSNameBytes(name) <= DNSNameBytesMax
}

func isDNSLabel(label string) bool {
	for rest := strings.TrimLeft(label, DNSNameChars); rest != ""; rest = strings.TrimLeft(rest[4:], DNSNameChars) {
		if len(rest) < 4 || rest[0] != '\\' {
			return false
		}
		b, err := strconv.ParseUint(rest[1:4], 10, 8)
		if err != nil || isCapital(byte(b)) || strings.IndexByte(DNSNameChars, byte(b)) >= 0 {
			return false
		}
	}
	return label != "" && DNSNameBytes(label) <= DNSLabelBytesMax
}

func checkDomain(p *problems, field, name string) {
	_, notAddress := netip.ParseAddr(name)
	_, notNetwork := netip.ParsePrefix(name)
	switch {
	case name == "":
		_ = p.add(field, "is required").Allow("a domain name, e.g. example.com")
	case notAddress == nil || notNetwork == nil:
		_ = p.add(field, "%s is an IP address", name).Allow("a domain name, e.g. example.com or 2.0.192.in-addr.arpa")
	case !isDNSName(name) || strings.ContainsAny(name, `*\`) || strings.Contains(name, "/") && !DNSWithin(name, "in-addr.arpa"):
		_ = p.add(field, "%.80q is not a domain name", name).
			Allow("e.g. example.com, with at most %d characters between dots and %d in all", DNSLabelBytesMax, DNSNameBytesMax)
	}
}

func checkDomains(p *problems, field string, names []string, most int) {
	checkDistinct(p, field, names, most, func(name string) { checkDomain(p, field, name) })
}

func checkDNSHost(p *problems, field, host string) {
	const allowed = `a name relative to the zone, e.g. www or *.dev, or "@" for the domain itself`
	switch {
	case host == "":
		_ = p.add(field, "is required").Allow(allowed)
	case strings.HasSuffix(host, "."):
		_ = p.add(field, "%.80q is an absolute name", host).Allow(allowed)
	case host != DNSApex && !isDNSName(host):
		_ = p.add(field, "%.80q is not a valid name", host).Allow("%s; at most %d characters between dots", allowed, DNSLabelBytesMax)
	}
}
