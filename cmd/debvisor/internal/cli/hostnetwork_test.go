//go:build linux

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const wifiNetwork = `host_network "node1" {
  confirm_within = "10m"
  interface "%s" {
    type              = "wifi"
    ssid              = "IEEE"
    passphrase_secret = "wifi"
    dhcp4             = true
  }
}
`

func TestASingleNodeKeepsItsNetworkOnlyWhenAUserConfirms(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lines, _ := startDev(t, dir, 1, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	file := func(name string) string {
		return " -f " + writeIn(t, t.TempDir(), "net.hcl", fmt.Sprintf(wifiNetwork, name))
	}
	passphrase := writeIn(t, t.TempDir(), "passphrase", "password\r\n")
	u.must("secret put wifi --file " + passphrase)
	u.exits(statusError, "host-network apply"+file("wlan7"), "wlan7 is an unknown interface")
	u.says("plan"+file("wlan0"), "+iface wlan0 inet dhcp", "psk=(not shown)", "unless you confirm it")
	u.says("host-network apply"+file("wlan0"), "unless you run: debvisor host-network confirm node1")
	u.says("host-network list", "watching")
	u.withKeyOfRole("operator").exits(statusForbidden, "host-network confirm node1", "may not update")
	u.must("apply -f " + writeIn(t, t.TempDir(), "role.hcl", "role \"most\" {\n rule {\n verbs = [\"*\"]\n kinds = [\"*\"]\n }\n}\n"))
	u.withKeyOfRole("most").exits(statusForbidden, "host-network apply"+file("wlan1"), "host_command")
	u.says("host-network confirm node1", "is applied")
	u.says("host-network apply"+file("wlan0"), "up to date")
	u.says("host-network show node1", "last change: applied", "IEEE")
	u.says("why host_network/node1", "host_network node1 is applied")
	u.exits(statusConflict, "secret delete wifi --yes", "host_network")
	u.says("host-network retry node1", "0 to change")
	u.says("host-network confirm node1", "is applied")

	exported := " -f " + writeIn(t, t.TempDir(), "net.hcl", u.must("host-network show node1 --hcl").out) + " --passphrase-file " + passphrase
	offline, local, out := &user{t: t}, t.TempDir(), t.TempDir()
	offline.must("host-network plan --backend networkd --out " + out + exported)
	offline.says("host-network apply --simulate "+local+exported, "unless you run")
	offline.exits(statusError, "host-network apply --simulate "+local+exported, "another network change")
	offline.says("host-network confirm --simulate "+local, "is applied")
	u.must("host-network delete node1")
	for _, root := range []string{filepath.Join(dir, "node1", "root"), local, out} {
		if raw, err := os.ReadFile(root + "/etc/wpa_supplicant/wpa_supplicant-wlan0.conf"); !strings.Contains(string(raw), "psk=f42c6fc5") {
			t.Errorf("%s lacks the key: %v", root, err)
		}
	}
}

func TestAHostNetworkFromFlagsAlsoWaitsForConfirmation(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--host-commands")
	u.must("secret put site/wifi --file " + writeIn(t, t.TempDir(), "passphrase", "password"))
	create := []string{"host-network", "create", "node1", "--confirm-within", "10m",
		"--interface", "name=wlan0 type=wifi ssid=IEEE passphrase_secret=site/wifi dhcp4=true"}
	got := u.run(t, create...)
	wantText(t, got.out+got.err, "host-network confirm node1")
	u.must("host-network confirm node1")
	if again := u.run(t, create...); again.status != statusConflict {
		t.Errorf("a second create: %+v", again)
	}
	u.must("host-network set node1 --description Office --confirm-within 5m")
	u.says("host-network confirm node1", "is applied")
	u.says("host-network show node1 --hcl", "Office", "IEEE", "5m")
}
