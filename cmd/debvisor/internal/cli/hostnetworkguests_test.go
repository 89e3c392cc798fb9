//go:build linux

package cli

import (
	"strings"
	"testing"
)

const trunkHost = `host_network "node1" {
  confirm_within = "10m"
  interface "eth1" {}
  interface "br0" {
    type  = "bridge"
    ports = ["eth1"]
    vlan_aware = true
    vlans = [10, "20-29", 100]
  }
}
`

// warnsOfBridge wants a warning about a bridge with that text, or none.
func (u *user) warnsOfBridge(args, want string) {
	u.t.Helper()
	got := u.must(args)
	text := strings.Join(strings.Fields(got.out+got.err), " ")
	warned := strings.Contains(text, ": bridge br") || strings.Contains(text, ": the bridge")
	if warned != (want != "") || !strings.Contains(text, want) {
		u.t.Errorf("debvisor %s: want %q in: %s", args, want, text)
	}
}

func TestPlansWarnOfTrafficThatABridgeWouldNotCarry(t *testing.T) {
	t.Parallel()
	u := startTrunk(t)
	file := func(edits ...string) string {
		return " -f " + writeIn(t, t.TempDir(), "net.hcl", strings.NewReplacer(edits...).Replace(trunkHost))
	}
	u.must("network create office --bridge br0 --vlan 100")
	u.warnsOfBridge("host-network plan"+file("[10, ", "["), "does not carry VLAN 10 beyond the node")
	u.warnsOfBridge("host-network apply"+file(), "")
	u.must("host-network confirm node1")

	const all = "; this affects network office, trunk and vm router"
	for edited, want := range map[string]string{
		file("br0", "br1"):                      "bridge br0 is removed" + all,
		file(`["eth1"]`, "[]"):                  "bridge br0 loses its last port" + all,
		file("20-29", "22-29"):                  "VLAN 20-21 beyond the node; this affects network trunk and vm router",
		file("20-29", "20-28"):                  "VLAN 29 beyond the node; this affects network trunk, but no VM",
		file(", 100", ""):                       "", // the node adds the VLAN of network office
		file("vlans", "#"):                      "",
		file("vlans", "#", "vlan_aware =", "#"): "",
	} {
		u.warnsOfBridge("host-network plan"+edited, want)
	}
	for _, step := range [][2]string{
		{"network create other --bridge br1 --vlans 1,300 --plan", ""},
		{"network create other --bridge br0 --vlan 300 --plan", ""},
		{"network create other --bridge br0 --vlan 1 --plan", "has VLAN 1 untagged"},
		{"network create other --bridge br0 --vlans 300", "network other: bridge br0 on node1 does not carry VLAN 300"},
		{"network set trunk --vlans 1,10,20,300", "has VLAN 1 untagged"},
		{"vm nic set router trunk --vlans 10 --plan", ""},
		{"vm nic set router trunk --vlans 1 --plan", "has VLAN 1 untagged"},
		{"vm nic set router trunk --vlans 10,300", "vm router: bridge br0 on node1 does not carry VLAN 300"},
		{"vm nic set router trunk --link down --plan", ""},
		{"host-network plan" + file("100", "101"), ""},
	} {
		u.warnsOfBridge(step[0], step[1])
	}

	u.must("vm label router env=prod")
	u.deniedProd(`"read"`, `"vm"`).warnsOfBridge("plan"+file("br0", "br1"), "and vm (1 not shown)")
	const role = "role \"vms\" {\n rule {\n verbs = [\"*\"]\n kinds = [\"vm\", \"network\"]\n }\n}\n"
	u.must("apply -f " + writeIn(t, t.TempDir(), "role.hcl", role))
	u.withKeyOfRole("vms").warnsOfBridge("vm nic set router trunk --vlans 1 --plan", "the bridge of network trunk on some nodes has VLAN 1")
}
