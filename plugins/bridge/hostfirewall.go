package bridge

import (
	"context"
	"strings"

	"github.com/debvisor/debvisor/internal/service/network/lib/hostfirewall"
)

// Table is an nftables table. Its name starts with its family, e.g. "ip filter".
type Table struct{ Name, Rules string }

// DroppingTables finds the tables of a ruleset that drop forwarded packets by default and have no rule for debvisor's bridges.
func DroppingTables(ruleset string) (tables []Table) {
	for _, table := range hostfirewall.Parse(ruleset) {
		if table.Blocks(hostfirewall.Outbound()) {
			tables = append(tables, Table{Name: table.Name, Rules: table.Rules})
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
