// Package hostfirewall finds traffic that a host's own firewall denies by default. It reads the output of nft list ruleset, which
// includes the rules of ufw, firewalld and Docker. It skips the rules that it does not understand.
package hostfirewall

import (
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/internal/lib/lazy"
)

var (
	tablePattern = lazy.Regexp(`(?ms)^table ((?:ip|ip6|inet) \S+) \{$.*?^\}$`)
	chainPattern = lazy.Regexp(`(?ms)^\tchain (\S+) \{$(.*?)^\t\}$`)
	rulePattern  = lazy.Regexp(`^(.*?) ?\b(accept|drop|reject|return|jump|goto)(?: (\S+).*)?$`)
	neutral      = lazy.Regexp(`counter( packets \d+ bytes \d+)?|comment ".*"|\blog prefix "[^"]*"`)
	matchPattern = lazy.Regexp(`^(iif|[io]ifname|ip6? [sd]addr|(?:tcp|udp|th) dport|meta l4proto|ct state|fib daddr type) ` +
		`(!= )?(\{[^}]*\}|\S+) ?`)
	uplink    = lazy.Regexp(`^(en|eth|bond|wl|br\d|vmbr)`)
	multicast = lazy.Regexp(`^(22[4-9]\.|23\d\.|ff\w\w:)`)
)

// Table is an nftables table. Its name starts with its family, e.g. "ip filter".
type Table struct {
	Name, Rules string
	chains      map[string]string
}

// Traffic is the first packet of a connection.
type Traffic struct {
	Hook      string // input or forward
	FromGuest bool   // it arrives on one of debvisor's bridges; otherwise, from another node
	Protocol  string // tcp or udp; empty: all traffic has to pass
	Port      int
}

// Outbound is the traffic of guests that the host routes.
func Outbound() Traffic { return Traffic{Hook: "forward", FromGuest: true} }

// OwnPrefix begins the name of debvisor's own table, before the ID of its cluster.
const OwnPrefix = "debvisor-"

// Parse returns the tables that see IP packets. It omits debvisor's own, which drop only what they should.
func Parse(ruleset string) (tables []Table) {
	for _, found := range tablePattern().FindAllStringSubmatch(ruleset, -1) {
		if strings.HasPrefix(found[1], "inet "+OwnPrefix) {
			continue
		}
		table := Table{Name: found[1], Rules: found[0], chains: map[string]string{}}
		for _, chain := range chainPattern().FindAllStringSubmatch(table.Rules, -1) {
			table.chains[chain[1]] = chain[2]
		}
		tables = append(tables, table)
	}
	return tables
}

// Blocks reports whether the table denies the traffic by default, and has no rule that could accept it.
func (t Table) Blocks(traffic Traffic) bool {
	for name, rules := range t.chains {
		if !strings.Contains(rules, "type filter hook "+traffic.Hook+" ") {
			continue
		}
		w := walk{table: t, traffic: traffic, verdicts: map[string]verdict{}}
		if v := w.chain(name); v == denied || v == undecided && strings.Contains(rules, "policy drop;") {
			return true
		}
	}
	return false
}

type verdict int

const (
	undecided verdict = iota
	accepted
	denied
)

// certainty says whether a rule applies. The addresses and interfaces of other nodes are not known.
type certainty int

const (
	never certainty = iota
	maybe
	always
)

type walk struct {
	table    Table
	traffic  Traffic
	verdicts map[string]verdict // of the chains that were entered, so that each is read once
}

func (w walk) chain(name string) verdict {
	if _, entered := w.verdicts[name]; !entered {
		w.verdicts[name] = undecided
		w.verdicts[name] = w.rules(w.table.chains[name])
	}
	return w.verdicts[name]
}

func (w walk) rules(text string) verdict {
	for line := range strings.Lines(text) {
		line = strings.Join(strings.Fields(neutral().ReplaceAllString(line, "")), " ")
		rule := rulePattern().FindStringSubmatch(line)
		if rule == nil {
			continue
		}
		applies := w.traffic.meets(rule[1])
		if applies == never {
			continue
		}
		action := rule[2]
		v := w.act(action, rule[3])
		if v == accepted || applies == always && (v == denied || action != "jump") {
			return v
		}
	}
	return undecided
}

func (w walk) act(action, target string) verdict {
	switch action {
	case "accept":
		return accepted
	case "drop", "reject":
		return denied
	case "return":
		return undecided
	}
	return w.chain(target)
}

// meets takes a rule with an unknown match for one about other traffic.
func (t Traffic) meets(matches string) certainty {
	all := always
	for matches != "" {
		match := matchPattern().FindStringSubmatch(matches)
		if match == nil {
			return never
		}
		one := never
		for _, value := range strings.FieldsFunc(match[3], func(r rune) bool { return strings.ContainsRune(`{}, "`, r) }) {
			one = max(one, t.has(match[1], value))
		}
		if match[2] != "" {
			one = always - one
		}
		all = min(all, one)
		matches = matches[len(match[0]):]
	}
	return all
}

func (t Traffic) has(key, value string) certainty {
	switch key {
	case "iif", "iifname":
		if t.FromGuest {
			return always.when(value == "dv*")
		}
		return maybe.when(value != "lo" && value != "dv*")
	case "oifname":
		return maybe.when(uplink().MatchString(value))
	case "ct state":
		return always.when(value == "new")
	case "fib daddr type":
		return always.when(value == "local" && t.Hook == "input")
	case "meta l4proto":
		return always.when(value == t.Protocol)
	case "tcp dport", "udp dport", "th dport":
		if t.Protocol == "" || key != "th dport" && key != t.Protocol+" dport" {
			return never
		}
		return t.hasPort(value)
	}
	return maybe.when(!t.FromGuest && !multicast().MatchString(value))
}

func (t Traffic) hasPort(value string) certainty {
	bounds := strings.Split(value, "-")
	first, err := strconv.Atoi(bounds[0])
	if err != nil {
		return maybe // a named set
	}
	last, err := strconv.Atoi(bounds[len(bounds)-1])
	return always.when(err == nil && first <= t.Port && t.Port <= last)
}

func (c certainty) when(holds bool) certainty {
	if holds {
		return c
	}
	return never
}
