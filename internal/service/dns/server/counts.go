package server

import (
	"sync/atomic"

	"github.com/miekg/dns"
)

// Count is the number of responses of one kind since their zone was first set. A transfer counts once.
type Count struct {
	Domain    string // empty: the requests were for no served zone
	Rcode     string // e.g. NOERROR
	Transport string // udp or tcp
	Responses uint64
}

// Stats counts the requests that got no regular response.
type Stats struct {
	Limited   uint64 // dropped or truncated by the rate limit
	Malformed uint64 // dropped, or answered with FORMERR
	Panics    uint64
}

type transport int

const (
	overUDP transport = iota
	overTCP
)

type counters [overTCP + 1][dns.RcodeBadVers + 1]atomic.Uint64

// Counts returns the counts above zero, in no particular order.
func (s *Server) Counts() []Count {
	counts := s.unhosted.appendTo(nil, "")
	s.zonesMu.RLock()
	defer s.zonesMu.RUnlock()
	for _, z := range s.zones {
		counts = z.counters.appendTo(counts, z.Domain)
	}
	return counts
}

// Stats returns the totals since New.
func (s *Server) Stats() Stats {
	return Stats{Limited: s.limited.Load(), Malformed: s.malformed.Load(), Panics: s.panics.Load()}
}

func (c *counters) appendTo(counts []Count, domain string) []Count {
	for over, name := range [...]string{overUDP: "udp", overTCP: "tcp"} {
		for rcode := range c[over] {
			if n := c[over][rcode].Load(); n > 0 {
				counts = append(counts, Count{Domain: domain, Rcode: rcodeName(rcode), Transport: name, Responses: n})
			}
		}
	}
	return counts
}

func rcodeName(rcode int) string {
	if rcode == dns.RcodeBadVers { // the library names it after the TSIG error with the same number
		return "BADVERS"
	}
	return dns.RcodeToString[rcode]
}
