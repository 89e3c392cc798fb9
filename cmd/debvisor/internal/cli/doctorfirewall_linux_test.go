package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

// The rulesets are excerpts from Debian 12's ufw and firewalld, before and after the advised commands.
func TestDoctorUnderstandsUFWAndFirewalld(t *testing.T) {
	t.Parallel()
	for file, advice := range map[string]string{"ufw": "ufw allow", "ufw-open": "", "firewalld": "firewall-cmd", "firewalld-open": ""} {
		raw, err := os.ReadFile("testdata/firewall/" + file + ".nft")
		if err != nil {
			t.Fatal(err)
		}
		rules := string(raw)
		for _, c := range []check{judgeForwarding(rules), judgeGuestServices(rules), judgeClusterPorts(rules, &node.Config{Listen: ":7443"})} {
			if (c.State == checkOK) != (advice == "") || !strings.Contains(c.Next, advice) {
				t.Errorf("%s: got %+v, want the advice %q", file, c, advice)
			}
		}
		c := judgeClusterPorts(rules, &node.Config{Listen: ":8443", Witness: true})
		if !strings.Contains(c.Next, "8443") || strings.Contains(c.Next, "4789") {
			t.Errorf("%s, for a witness on another port: %+v", file, c)
		}
	}
}

func TestDoctorPassesOverItsOwnFirewall(t *testing.T) {
	t.Parallel()
	const own = "table inet debvisor-1 {\n\tchain overlay-source {\n\t\tdrop\n\t}\n\n\tchain overlay-input {\n" +
		"\t\ttype filter hook input priority filter; policy accept;\n\t\tudp dport 4789 jump overlay-source\n\t}\n}\n"
	config := &node.Config{Listen: ":7443"}
	if c := judgeClusterPorts(own, config); c.State != checkOK {
		t.Errorf("got %+v", c)
	}
	ufw, err := os.ReadFile("testdata/firewall/ufw.nft")
	if err != nil {
		t.Fatal(err)
	}
	if c := judgeClusterPorts(own+string(ufw), config); !strings.Contains(c.Next, "ufw allow") {
		t.Errorf("ufw is hidden: %+v", c)
	}
}
