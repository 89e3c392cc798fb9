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
