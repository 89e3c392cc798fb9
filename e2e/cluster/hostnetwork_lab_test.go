//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// vlanPeer moves eth3 into a namespace, where it stands for another host on VLAN 20.
	vlanPeer = `if ip netns add peer; then ip link set eth3 netns peer; ip -n peer -batch - <<END
link set eth3 up
link add link eth3 name v20 up type vlan id 20
address add 10.0.20.1/24 dev v20
END
fi`
	// bridgeGuest attaches a namespace to br0 as a VM would be, and a VLAN as a network of VMs would.
	bridgeGuest = `ip netns add guest; ip link add vnet0 master br0 up type veth peer eth0 netns guest
ip -n guest address add 10.0.1.50/24 dev eth0; ip -n guest link set eth0 up
ip link add dvbr up type bridge; ip link add link br0 name dvtrunk master dvbr up type vlan id 30
ip link set dvtrunk alias debvisor:lab; ip link set dvbr alias debvisor:lab`
	guestWorks = "ip netns exec guest ping -c1 -w30 10.0.1.254; test -e /sys/class/net/dvbr/brif/dvtrunk"

	exampleWorks = `ping -c1 -w30 -I 10.0.1.2 10.0.1.254; ping -c1 -w30 10.0.20.1; test $(wc -w </sys/class/net/bond0/bonding/slaves) = 2
ip route get 10.0.21.1 | grep 'via 10.0.20.1'; ip -6 route show default | grep 'fe80::1 dev br0'; grep 9000 /sys/class/net/bond0.20/mtu
grep 10.0.1.254 /etc/resolv.conf; grep active-backup /sys/class/net/bond0/bonding/mode; test -z "$(ip -4 address show dev eth1)"`

	networkFiles  = `find /etc/network /etc/systemd/network /etc/NetworkManager /etc/netplan /etc/debvisor -type f | sort | xargs md5sum`
	forgetNetwork = `ifdown --all --exclude lo || true; systemctl stop NetworkManager systemd-networkd{,.socket}
systemctl disable --no-reload NetworkManager systemd-networkd
for l in br0 bond0 storage dvbr vnet0; do ip link delete $l || true; done; ip -4 address flush dev eth1; ip netns delete guest || true
printf 'source interfaces.d/*\n' >/etc/network/interfaces
rm -rf /etc/network/interfaces.d/* /etc/systemd/network/* /etc/NetworkManager/system-connections/* /etc/netplan/*
rm -rf /etc/debvisor/*.json /var/lib/debvisor-network`

	otherSettings = `host_network "host2" {
  interface "eth1" {}
  interface "eth2" {}
  interface "br0" {
    type  = "bridge"
    ports = ["eth1"]
    dhcp4 = true
    slaac = true
  }
  interface "storage" {
    type      = "vlan"
    parent    = "eth2"
    vlan      = 20
    addresses = ["10.0.20.2/32"]
    route "10.0.20.0/24" { metric = 7 }
    route "10.0.22.0/24" { via = "10.0.20.1" }
  }
}`
	bridgeSettings = `host_network "host2" {
  confirm_within = %q
  interface "eth1" {}
  interface "br0" {
    type      = "bridge"
    ports     = ["eth1"]
    addresses = [%q]
  }
}`
	wifiSettings = `host_network "host2" {
  interface "wlan0" {
    type              = "wifi"
    ssid              = "a \"b\"; c\\ #é"
    passphrase_secret = "wifi"
    dhcp4             = true
    dhcp6             = true
  }
}`
	supplicantAccepts = "wpa_supplicant -d -i none -c out/etc/wpa_supplicant/* | grep 'id=0 ssid=.a '"
)

// labBackends give eth1 an address as an installer would, and check the files in the directory out.
var labBackends = []struct{ name, install, accepts string }{
	{"ifupdown", `printf 'allow-hotplug eth1\niface eth1 inet static\n address 10.0.1.2/24\n gateway 10.0.1.254\n' >>/etc/network/interfaces
ifup eth1`,
		"ifup --no-act --all -i out/etc/network/interfaces.d/debvisor; " + supplicantAccepts},
	{"networkd", `printf '[Match]\nName=eth1\n[Network]\nAddress=10.0.1.2/24\n' >/etc/systemd/network/10-lan.network
systemctl enable --now systemd-networkd`, supplicantAccepts},
	{"networkmanager", `umask 077
nmcli --offline connection add type ethernet ifname eth1 ip4 10.0.1.2/24 >/etc/NetworkManager/system-connections/lan.nmconnection
systemctl enable --now NetworkManager`,
		"cat out/etc/NetworkManager/*/* | nmcli --offline connection modify connection.id x | grep -c '^psk=\\|^ssid=' | grep 2"},
	{"netplan", `umask 077; echo 'network: {version: 2, ethernets: {eth1: {addresses: [10.0.1.2/24]}}}' >/etc/netplan/50-lan.yaml
umask 022; netplan apply`,
		"netplan generate --root-dir out; " + strings.Replace(supplicantAccepts, "etc/wpa_supplicant/", "run/netplan/wpa", 1)},
}

func (h stockHost) reboot() {
	h.t.Helper()
	h.powerCycle()
	h.must("systemctl is-system-running --wait || true\n" + vlanPeer)
}

func (h stockHost) powerCycle() {
	h.t.Helper()
	id := strings.TrimSpace(h.must("cat /proc/sys/kernel/random/boot_id"))
	h.must("systemd-run --no-block sh -c 'sleep 1; pkill sshd; sync; echo b >/proc/sysrq-trigger'") // no unit gets to stop
	h.until("grep -v " + id + " /proc/sys/kernel/random/boot_id")
}

func withBinary(t *testing.T, host *lab.StockHost) stockHost {
	h := stockHost{host, t}
	h.until("true")
	h.put(harness.Binary(t), "/usr/bin/debvisor")
	h.must("chmod 755 /usr/bin/debvisor; mkdir /etc/debvisor")
	return h
}

func (h stockHost) logNetworkOnFailure() {
	if h.t.Failed() {
		out, _ := h.run("ip -br address; ip route; bridge link; journalctl -b | grep -v kernel: | tail -n 40; debvisor host-network show", nil)
		h.t.Log(out)
	}
}

func TestEachNetworkBackendAppliesAndReverts(t *testing.T) {
	machine := withBinary(t, lab.StartNetworkHost(t))
	machine.must(vlanPeer)
	good := readFile(t, filepath.Join(harness.Root(t), "docs/examples/host-network.hcl"))
	bad := strings.Replace(good, "10.0.1.2/", "10.0.1.3/", 1)
	for name, text := range map[string]string{"good.hcl": good, "bad.hcl": bad, "other.hcl": otherSettings, "wifi.hcl": wifiSettings} {
		machine.write(name, strings.NewReader(strings.Replace(text, "{", "{\nconfirm_within = \"4m\"", 1))) // emulation is slow
	}
	for _, backend := range labBackends {
		t.Run(backend.name, func(t *testing.T) {
			const apply, confirm = "debvisor host-network apply --local -f ", "; debvisor host-network confirm"
			h := stockHost{machine.StockHost, t}
			defer h.logNetworkOnFailure()
			h.must("rm -rf out; echo 'p\"a s#s\\word' | debvisor host-network plan -f wifi.hcl --passphrase-file - --out out --backend " +
				backend.name + "\n" + backend.accepts)
			h.must(forgetNetwork + "\n" + backend.install)
			hasText(t, h.until("debvisor host-network show | grep -z 10.0.1.2/24"), "backend: "+backend.name)

			files := h.must(networkFiles)
			hasText(t, h.must(apply+"bad.hcl"), "saved first", "addresses to remove: 10.0.1.2/24")
			hasText(t, h.must("debvisor host-network cancel"), "withdrew the change\n")
			h.must("ping -c1 -w5 -I 10.0.1.2 10.0.1.254; test ! -e /sys/class/net/bond0; grep -r 10.0.1.2/24 /var/lib/debvisor-network/saved")
			if now := h.must(networkFiles); now != files {
				t.Fatalf("the revert left\n%s\nin place of\n%s", now, files)
			}

			h.must(apply + "good.hcl" + confirm + "\n" + exampleWorks + "\n" + bridgeGuest)
			hasText(t, h.must(apply+"good.hcl"), "up to date")
			h.must(apply + "other.hcl" + confirm + "\n" + guestWorks + "\nping -c1 -w30 10.0.20.1; test ! -e /sys/class/net/bond0")
			h.must(apply + "good.hcl" + confirm + "\n" + guestWorks + "\n" + exampleWorks)

			h.must(apply + "bad.hcl\n" + guestWorks)
			h.reboot()
			h.until("ip address show dev br0 | grep 10.0.1.2/24")
			hasText(t, h.must(exampleWorks+"\n"+apply+"good.hcl; debvisor host-network show"), "up to date", "e.g. by a reboot")
		})
	}
}

// The leader runs on the switch, and the stock host joins it under the shipped unit.
func TestANodeThatCutsItselfOffReturns(t *testing.T) {
	h, dir := withBinary(t, lab.StartNetworkContainer(t)), t.TempDir()
	h.must("ip address add 10.0.1.2/24 dev eth1; ip link set eth1 up")
	env := []string{"DEBVISOR_ADDR=10.0.1.254:7443", "DEBVISOR_KEY_FILE=" + dir + "/key", "DEBVISOR_CACERT=" + dir + "/data/ca.pem"}
	beside := func(words string) []string {
		return append(append(h.Beside()[1:], harness.Binary(t)), strings.Fields(words)...)
	}
	cli := func(words string) string { return harness.RunProgram(t, env, "nsenter", beside(words)...).String() }
	join := regexp.MustCompile(`debvisor join (\S+)`).FindStringSubmatch(
		cli("init --name host1 --advertise 10.0.1.254:7443 --data-dir " + dir + "/data --key-file " + dir + "/key"))
	if join == nil {
		t.Fatal("init prints no join command")
	}
	harness.StartProcess(t, dir+"/log", nil, "nsenter", beside("agent --hypervisor sim --data-dir "+dir+"/data")...)
	h.write("token", strings.NewReader(join[1]))
	h.put(filepath.Join(harness.Root(t), "docs/deployment/debvisor.service"), "/etc/systemd/system/debvisor.service")
	h.must(`printf 'hypervisor = "sim"\nhost_commands = true\n' >/etc/debvisor/agent.hcl`)
	h.until("debvisor join $(cat token) --advertise 10.0.1.2:7443")
	h.must("systemctl enable --now debvisor")

	apply := func(address, within string) string {
		if err := os.WriteFile(dir+"/net.hcl", fmt.Appendf(nil, bridgeSettings, within, address), 0o600); err != nil {
			t.Error(err)
		}
		return cli("host-network apply -f " + dir + "/net.hcl")
	}
	hasText(t, apply("10.0.1.3/24", "20s"), "failed") // no backend knows the address that it returns to
	for _, backend := range labBackends[:3] {         // netplan needs udev
		t.Run(backend.name, func(t *testing.T) {
			h := stockHost{h.StockHost, t}
			defer h.logNetworkOnFailure()
			h.must(forgetNetwork + "\n" + backend.install)
			harness.Until(t, time.Minute, "the node answers", func() (bool, string) {
				out := cli("host-network show host2")
				return strings.Contains(out, "backend: "+backend.name), out
			})
			hasText(t, apply("10.0.1.2/24", "1m"), "saved first", "the network of host2 is applied")
			h.must("systemd-run --unit=watch --property=StandardOutput=truncate:/root/events ip -tshort -oneline -4 monitor address")
			hasText(t, apply("10.0.1.2/32", "15s"), "was not confirmed within 15s, and was reverted\n")
			reported := time.Now()
			events := strings.Fields(h.must(`systemctl stop watch; grep 10.0.1.2/24 events | sed 's/^.//; s/].*//' | date -f - -u -Ins`))
			lost, _ := time.Parse(time.RFC3339, events[0])
			back, _ := time.Parse(time.RFC3339, events[len(events)-1])
			t.Logf("NOTE: after its confirmation time, the host had its address in %.1f s, and had reported in %.1f s",
				back.Sub(lost).Seconds()-15, reported.Sub(lost).Seconds()-15)
		})
	}
}
