package bridge_test

import (
	"os"
	"os/exec"
	"testing"

	"github.com/debvisor/debvisor/plugins/bridge"
)

func TestAHostFirewallThatFiltersBridgesIsFound(t *testing.T) {
	t.Parallel()
	needPrograms(t)
	const setting = "/proc/sys/net/bridge/bridge-nf-call-iptables"
	_, err := os.Stat(setting)
	loaded := err == nil
	w := newWorld(t)
	n := w.open(t).(*bridge.Network)
	for _, step := range []struct{ filter, rules, want string }{
		{"0", "add table ip host; add chain ip host f { type filter hook forward priority 0; policy drop; }", ""},
		{"1", `add rule ip host f iifname "docker0" accept`, "ip host"},
		{"1", `add rule ip host f iifname "dv*" accept`, ""},
	} {
		if loaded {
			check(t, in(t, w.path, func() error { return os.WriteFile(setting, []byte(step.filter), 0o600) }))
		} else {
			step.want = "" // without br_netfilter, the table sees no bridged frames
		}
		check(t, in(t, w.path, exec.Command("nft", step.rules).Run))
		if got := n.BlockingTable(t.Context()); got != step.want {
			t.Errorf("after %s: %q, want %q", step.rules, got, step.want)
		}
	}
}
