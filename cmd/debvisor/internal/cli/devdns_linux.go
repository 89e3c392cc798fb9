package cli

import (
	"context"
	"net"
	"strconv"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// devDNSPortFirst needs no privileges, and is below the ephemeral ports, so no client takes it while a node restarts.
const devDNSPortFirst = 5300

// chooseDNSPort picks one port for all nodes. A resumed cluster keeps it.
func (d *dev) chooseDNSPort() error {
	if !d.options.dns || d.state.DNSPort != "" {
		return nil
	}
	for i := range devNetworkTries {
		port := strconv.Itoa(devDNSPortFirst + i)
		udp, err := net.ListenPacket("udp4", net.JoinHostPort(d.state.Network+".1", port))
		if err != nil {
			continue
		}
		_ = udp.Close()
		if networkFree(d.state.Network, port, d.state.Nodes) {
			d.state.DNSPort = port
			return nil
		}
	}
	return api.Errorf(api.CodeUnavailable, "--dns found no free port from %d to %d", devDNSPortFirst, devDNSPortFirst+devNetworkTries-1).
		Do("list the listening sockets with: ss -tuln")
}

func (d *dev) dnsAddress(n *devNode) string {
	host, _, _ := net.SplitHostPort(n.address)
	return net.JoinHostPort(host, d.state.DNSPort)
}

// shareDNSKeys lets the non-voters serve signed zones too, unless the user has chosen dns_nodes.
func (d *dev) shareDNSKeys(ctx context.Context, c *client.Client) error {
	nodes := d.present()
	allVote := len(nodes)%2 == 1 && len(nodes) <= api.VotersMax
	if !d.options.dns || allVote {
		return nil
	}
	settings := client.Resource[api.Config](c, api.KindConfig)
	config, _, err := settings.Get(ctx, "", api.ConfigName, client.ReadOptions{})
	if err != nil || len(config.DNSNodes) > 0 {
		return err
	}
	for _, n := range nodes[:min(len(nodes), api.DNSListMax)] {
		config.DNSNodes = append(config.DNSNodes, n.name)
	}
	_, err = settings.Put(ctx, config)
	return err
}
