package hostfirewall_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/internal/service/network/lib/hostfirewall"
)

func denying(rules string) string {
	return "table inet host {\n\tchain in {\n\t\ttype filter hook input priority filter; policy drop;\n\t\t" + rules + "\n\t}\n" +
		"\tchain open {\n\t\taccept\n\t}\n\tchain empty {\n\t}\n}\n"
}

var cluster = hostfirewall.Traffic{Hook: "input", Protocol: "tcp", Port: 7443}

func TestOnlyRulesForTheTrafficOpenAPort(t *testing.T) {
	t.Parallel()
	for rules, blocked := range map[string]bool{
		`tcp dport { 22, 7000-8000 } accept comment "do not drop"`: false,
		"meta l4proto { tcp, udp } th dport 7443 accept":           false,
		"tcp dport @ports ct state new accept":                     false,
		`iifname "eth1" jump open`:                                 false,
		"ip saddr 192.0.2.1 drop\naccept":                          false,
		"jump empty\naccept":                                       false,
		"goto empty\naccept":                                       true,
		"tcp dport 7443 reject with tcp reset\naccept":             true,
		"tcp dport != 7443 accept":                                 true,
		"udp dport 7443 accept":                                    true,
		"ct state established,related accept":                      true,
		`iif "lo" accept`:                                          true,
		`iifname "dv*" accept`:                                     true,
		"jump in":                                                  true,
	} {
		if got := hostfirewall.Parse(denying(rules))[0].Blocks(cluster); got != blocked {
			t.Errorf("%q: blocked is %t", rules, got)
		}
	}
}

func FuzzAFirstAcceptWins(f *testing.F) {
	f.Add("tcp dport { 1-2-3, } goto in")
	f.Fuzz(func(t *testing.T, rules string) {
		for _, table := range hostfirewall.Parse(denying(rules)) {
			_ = table.Blocks(cluster) // it must return
		}
		if !strings.Contains(rules, "\n") && hostfirewall.Parse(denying("accept\n\t\t" + rules))[0].Blocks(cluster) {
			t.Errorf("%q outranks an earlier accept", rules)
		}
	})
}
