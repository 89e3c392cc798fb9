package lab

import (
	"context"
	"fmt"
	"os/exec"
)

// Connect links the network namespaces of the nodes, and returns the address of each node's device "underlay". The first node
// holds the switch, so the machine's own network is not touched.
func (l *Lab) Connect(ctx context.Context) (addresses []string, err error) {
	hub := l.nodes[0]
	if _, err := hub.InNetwork(ctx, "ip link add switch up type bridge"); err != nil {
		return nil, err
	}
	for i, n := range l.nodes {
		cable := fmt.Sprintf("ip link add to-%s up master switch type veth peer name underlay netns %d", n.Name, n.cmd.Process.Pid)
		if _, err := hub.InNetwork(ctx, cable); err != nil {
			return nil, err
		}
		address := fmt.Sprintf("10.77.0.%d", i+1)
		if _, err := n.InNetwork(ctx, "ip address add "+address+"/24 dev underlay; ip link set underlay up"); err != nil {
			return nil, err
		}
		addresses = append(addresses, address)
	}
	// The switch would otherwise answer ARP for the first node's address.
	_, err = hub.InNetwork(ctx, "ip link set switch arp off")
	return addresses, err
}

// InNetwork runs a shell script in the node's network namespace, and returns its output.
func (n *Node) InNetwork(ctx context.Context, script string) (string, error) {
	out, err := exec.CommandContext(ctx, "nsenter", "--net="+n.NetNS(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s on %s: %w: %s", script, n.Name, err, out)
	}
	return string(out), nil
}

// GuestDHCP is a command for the tiny guest's console that configures eth0 and the resolver by DHCP.
const GuestDHCP = `printf '#!/bin/sh\n[ $1 = bound ] || exit 0\nip link set eth0 mtu ${mtu:-1500}\nip addr replace $ip/$mask dev eth0\n` +
	`echo nameserver $dns >/etc/resolv.conf\n' >/tmp/dhcp; chmod +x /tmp/dhcp; udhcpc -n -q -O mtu -t 20 -s /tmp/dhcp`
