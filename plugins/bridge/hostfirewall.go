package bridge

import (
	"context"
	"regexp"
	"strings"
)

var (
	nftTable    = regexp.MustCompile(`(?ms)^table ((?:ip|ip6|inet) \S+) \{$.*?^\}$`)
	forwardDrop = regexp.MustCompile(`hook forward .*policy drop;`)
	bridgeRule  = regexp.MustCompile(`iifname "dv\*".* accept`)
)

// Table is an nftables table. Its name starts with its family, e.g. "ip filter".
type Table struct{ Name, Rules string }

// DroppingTables finds the tables of a ruleset that drop forwarded packets by default and have no rule for debvisor's bridges.
func DroppingTables(ruleset string) (tables []Table) {
	for _, table := range nftTable.FindAllStringSubmatch(ruleset, -1) {
		if forwardDrop.MatchString(table[0]) && !bridgeRule.MatchString(table[0]) {
			tables = append(tables, Table{Name: table[1], Rules: table[0]})
		}
	}
	return tables
}

// BlockingTable names a dropping table that br_netfilter applies to frames between guests. It is empty if there is none, or if
// the rules cannot be read, which Protect reports.
func (n *Network) BlockingTable(ctx context.Context) string {
	filtered := map[string]bool{
		"ip":  n.settingIsOn("bridge/bridge-nf-call-iptables"),
		"ip6": n.settingIsOn("bridge/bridge-nf-call-ip6tables"),
	}
	filtered["inet"] = filtered["ip"] || filtered["ip6"]
	if !filtered["inet"] {
		return ""
	}
	ruleset, err := n.nft(ctx, "", "--terse", "list", "ruleset")
	if err != nil {
		return ""
	}
	for _, table := range DroppingTables(ruleset) {
		if family, _, _ := strings.Cut(table.Name, " "); filtered[family] {
			return table.Name
		}
	}
	return ""
}

// settingIsOn is false for a setting whose kernel module is not loaded.
func (n *Network) settingIsOn(name string) bool {
	var value string
	err := n.within(func() (err error) {
		value, err = readSetting(name)
		return err
	})
	return err == nil && value == "1"
}
