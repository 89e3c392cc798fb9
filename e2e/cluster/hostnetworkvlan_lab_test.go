//go:build lab

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// Reloading systemd for each script of the packages takes a minute under emulation.
	installIfupdown2 = `export SYSTEMD_OFFLINE=1; dpkg --force-depends --purge ifenslave ifupdown; dpkg --install ifupdown2_*.deb
systemctl enable networking`
	proxmoxInterfaces = `auto lo
iface lo inet loopback
iface eth1 inet manual
iface eth2 inet manual

auto bond0
iface bond0 inet manual
	bond-slaves eth1 eth2
	bond-mode active-backup
	bond-primary eth2
	bond-miimon 50
	bond-updelay 200

auto br0
iface br0 inet static
	address 10.0.1.2/24
	gateway 10.0.1.254
	bridge-ports bond0
	bridge-stp off
	bridge-fd 0
	bridge-vlan-aware yes
	bridge-vids 10 20-29
	post-up echo 1 > /proc/sys/net/ipv4/ip_forward
	post-up ip route add default via 10.0.1.254 table 7
	post-up ip rule add from 10.0.1.2 table 7
	post-down ip rule del from 10.0.1.2 table 7

auto br0.20
iface br0.20 inet static
	address 10.0.20.2/24

source /etc/network/interfaces.d/*
`
	vlansWork = `ping -c1 -w30 10.0.1.254; ping -c1 -w30 10.0.20.1; grep 1 /sys/class/net/br0/bridge/vlan_filtering
bridge -compressvlans vlan show dev bond0 | grep 20-
cd /sys/class/net/bond0/bonding; grep eth2 primary; grep 50 miimon; grep 200 updelay; cd
`
	commandsRan = `grep 1 /proc/sys/net/ipv4/ip_forward; ip route show table 7 | grep default; test $(ip rule | grep -c 'lookup 7') = 1
`
	// vlanGuest attaches a namespace to VLAN 20 of br0, as Proxmox attaches a VM.
	vlanGuest = `ip netns add guest; ip link add vnet0 master br0 up type veth peer eth0 netns guest
ip -n guest address add 10.0.20.50/24 dev eth0; ip -n guest link set eth0 up
bridge vlan add dev vnet0 vid 20 pvid untagged; bridge vlan delete dev vnet0 vid 1
`
	vlanGuestWorks = "ip netns exec guest ping -c1 -w30 10.0.20.1; test $(bridge vlan show dev vnet0 | grep -c Untagged) = 1\n"

	routedSettings = `host_network "host2" {
  interface "eth1" {
    addresses = ["10.0.1.2/32"]
    gateway4  = "10.0.1.254"
  }
  interface "br0" {
    type      = "bridge"
    addresses = ["10.0.1.2/32"]
    route "10.0.9.9/32" {}
  }
  interface "eth2" {}
  interface "bond0" {
    type         = "bond"
    ports        = ["eth2"]
    bond_mode    = "802.3ad"
    bond_options = { lacp_rate = "fast", min_links = 1 }
  }
}`
	routedWorks = `ping -c1 -w30 10.0.1.254; ip route | grep '10.0.9.9 dev br0'; grep fast /sys/class/net/bond0/bonding/lacp_rate
grep 1 /sys/class/net/bond0/bonding/min_links; grep 0 /sys/class/net/br0/bridge/vlan_filtering
`
	confirmNetwork = "debvisor host-network confirm\n"
)

// applySlowly applies a file with enough time for an emulated host.
func applySlowly(file string) string {
	return `sed '/^host_network/a confirm_within = "2m"' ` + file + " >slow.hcl; debvisor host-network apply --local -f slow.hcl\n"
}

func startVLANHost(t *testing.T) stockHost {
	h := withBinary(t, lab.StartNetworkHost(t))
	h.must(vlanPeer)
	h.write("routed.hcl", strings.NewReader(routedSettings))
	h.put(filepath.Join(harness.Root(t), "docs/examples/host-network-vlans.hcl"), "vlans.hcl")
	return h
}

func TestAProxmoxStyleHostIsTakenOver(t *testing.T) {
	h := startVLANHost(t)
	defer h.logNetworkOnFailure()
	h.must(installIfupdown2)
	h.write("/etc/network/interfaces", strings.NewReader(proxmoxInterfaces))
	h.must("ifup --all\n" + vlansWork + commandsRan + vlanGuest)

	hasText(t, h.must(applySlowly("vlans.hcl")+vlansWork+vlanGuestWorks), "(ifupdown2)", "are lost", "br0: post-up ip rule add")
	h.must("debvisor host-network cancel\n" + vlansWork + commandsRan + vlanGuestWorks)

	h.must(`debvisor host-network show --hcl | sed '/interface "eth0"/,/}/d' >shown.hcl`) // the test reaches the host through eth0
	if out := h.must(applySlowly("shown.hcl") + confirmNetwork); strings.Contains(out, "are lost") {
		t.Errorf("the host's own settings lose some: %s", out)
	}
	h.must(vlansWork + commandsRan + "ifreload --all\n" + vlanGuestWorks)
	h.reboot()
	hasText(t, h.must(vlansWork+commandsRan+applySlowly("shown.hcl")), "up to date")
	h.must(applySlowly("routed.hcl") + confirmNetwork + routedWorks)
}

func TestOtherBackendsConfigureVLANsBondsAndRoutedHosts(t *testing.T) {
	machine := startVLANHost(t)
	for _, backend := range labBackends {
		t.Run(backend.name, func(t *testing.T) {
			h := stockHost{machine.StockHost, t}
			defer h.logNetworkOnFailure()
			h.must(forgetNetwork + "\n" + backend.install)
			h.until("ip address show dev eth1 | grep 10.0.1.2/24")
			if backend.name != "netplan" {
				h.must(applySlowly("vlans.hcl") + confirmNetwork + vlansWork)
			}
			h.must(applySlowly("routed.hcl") + confirmNetwork + routedWorks)
		})
	}
}
