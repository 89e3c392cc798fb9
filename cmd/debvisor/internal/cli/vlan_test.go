//go:build linux

package cli

import (
	"strings"
	"testing"
)

// startTrunk starts a node with a VM that carries two of the VLANs of its network.
func startTrunk(t *testing.T) *user {
	lines, _ := startDev(t, t.TempDir(), 1, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	u.must("network create trunk --bridge br0 --vlans 10,20-29")
	u.must("vm create router --cpus 1 --memory 64MiB --network trunk --wait")
	u.must("vm nic set router trunk --vlans 10,20")
	return u
}

func TestNoneClearsAVLANList(t *testing.T) {
	t.Parallel()
	u := startTrunk(t)
	u.exits(statusError, "vm nic set router trunk --vlans none,10", "not a VLAN ID")
	u.must("vm nic set router trunk --vlans none")
	u.must("network set trunk --vlans None")
	u.must("network create plain --bridge br1 --vlans none")
	if out := u.must("network list -o json").out; strings.Contains(out, `"vlans"`) {
		t.Errorf("a list remains: %s", out)
	}
}
