package zonetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Generator creates random zones. It has few labels, so that wildcards, aliases and delegations often meet.
type Generator struct {
	*rand.Rand
	hosts []string
}

// NewGenerator returns a Generator whose results depend only on the seed.
func NewGenerator(seed uint64) *Generator {
	return &Generator{Rand: rand.New(rand.NewPCG(seed, 0))} // #nosec G404 -- test data
}

func (g *Generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *Generator) label() string {
	return g.pick("a", "b", "c", "ab", "a-b", "ns", "_x", "*", "*", `\000`, `a\001`, `a\046b`, `\200`, strings.Repeat("l", 40))
}

func (g *Generator) newHost() string {
	host := g.label()
	for range g.IntN(3) {
		host = g.label() + "." + host
	}
	return host
}

// Host returns a host of the last zone, one below it, or any other.
func (g *Generator) Host() string {
	host := g.pick(g.hosts...)
	return g.pick(host, host, strings.TrimSuffix(g.label()+"."+host, ".@"), g.newHost())
}

func (g *Generator) target() string {
	return g.pick(g.Host(), g.Host(), g.Host(), strings.ToUpper(g.Host()), "outside.invalid.")
}

// Lines returns the records of a valid zone for Content.
func (g *Generator) Lines(hosts int) []string {
	g.hosts = []string{api.DNSApex, "ns"}
	for len(g.hosts) < hosts {
		if host := g.newHost(); !slices.Contains(g.hosts, host) {
			g.hosts = append(g.hosts, host)
		}
	}
	lines := []string{"ns A 192.0.2.53", "@ MX 5 " + g.target()}
	for _, host := range g.hosts[2:] {
		for _, record := range g.records(host) {
			lines = append(lines, host+" "+record)
		}
	}
	return lines
}

func (g *Generator) records(host string) (records []string) {
	wildcard := strings.HasPrefix(host, "*")
	leaf := !slices.ContainsFunc(g.hosts, func(other string) bool { return strings.HasSuffix(other, "."+host) })
	switch kind := g.IntN(12); {
	case kind < 3:
		return []string{"CNAME " + g.target()}
	case kind == 3 && !wildcard && leaf:
		return []string{"DNAME " + g.target()}
	case kind == 4 && !wildcard:
		records = []string{"NS " + g.target(), "NS " + g.pick(host, g.label()+"."+host), "A 192.0.2.54", "DS 1 13 2 " + strings.Repeat("ab", 32)}
		return records[:1+g.IntN(len(records))]
	}
	for range 1 + g.IntN(4) {
		n := g.IntN(256)
		records = append(records, g.pick(fmt.Sprint("A 192.0.2.", n), fmt.Sprint("A 198.51.100.", n), fmt.Sprint("AAAA 2001:db8::", n),
			"MX 10 "+g.target(), "SRV 1 2 443 "+g.target(), "PTR "+g.target(), `CAA 0 issue "CA.example"`, `TYPE65280 \# 2 abcd`,
			"TXT"+strings.Repeat(` "`+strings.Repeat("T", n)+`"`, 1+g.IntN(8)), `NAPTR 1 2 "S" "SIP+D2U" "" `+g.target(),
			"HTTPS 1 "+g.pick(".", g.Host())+" alpn=h2"))
	}
	return records
}
