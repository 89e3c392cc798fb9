package cli

import (
	"cmp"
	"context"
	"fmt"
	"net"

	"github.com/spf13/cobra"
	"github.com/zclconf/go-cty/cty"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
	"github.com/debvisor/debvisor/internal/lib/hcledit"
	"github.com/debvisor/debvisor/internal/lib/hostaddress"
)

const (
	dynamicAddress       = "the address %s comes from DHCP or autoconfiguration, and the node does not follow it if it changes"
	dynamicAddressAdvice = "make it static, or reserve it in the DHCP server"
)

func (a *app) warnIfDynamic(host string) {
	if hostaddress.Dynamic(host) {
		a.notef("warning: "+dynamicAddress+"; "+dynamicAddressAdvice, host)
	}
}

// addressChange is the input of local set-address.
type addressChange struct {
	address string
	peers   []string
	nat     bool
	plan    bool
}

func (l *local) setAddressCommand() *cobra.Command {
	var in addressChange
	cmd := &cobra.Command{
		Use: "set-address HOST[:PORT]", Short: "Change the address of this node",
		Long: `Writes this node's new address to the agent's configuration. It takes effect
when the agent restarts. The host's own network settings are not changed.

If the other nodes have new addresses too, name one of them with --peer. Run the
command on every host, with the same peer; the nodes then find each other, in
whichever order they start, and renew their certificates.`,
		Example: "  debvisor local set-address 10.0.1.2\n  debvisor local set-address 10.0.1.2 --peer 10.0.1.1",
		Args:    exactly("HOST[:PORT]"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			var dataDir string
			if cmd.Flags().Changed("data-dir") {
				dataDir = l.flags.DataDir
			}
			s, err := l.newHostSetup(l.file, dataDir, false)
			if err != nil {
				return err
			}
			in.address = args[0]
			return s.setAddress(cmd.Context(), in)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&in.nat, "nat", false, "the address belongs to a router that forwards it to this host")
	f.StringSliceVar(&in.peers, "peer", nil, "new HOST[:PORT] of another node; repeatable")
	f.BoolVar(&in.plan, "plan", false, "show what would change, and change nothing")
	return cmd
}

func (s *hostSetup) setAddress(ctx context.Context, in addressChange) error {
	if !fileExists(cluster.CAFile(s.config.DataDir)) {
		return api.Errorf(api.CodeNotFound, "there is no node in %s, or you are not root", s.config.DataDir).
			Do("for a new node, add --advertise to debvisor init or debvisor join")
	}
	next, err := in.applyTo(s.config)
	if err != nil {
		return err
	}
	report := hostaddress.Check(ctx, next.DataDir, next.Advertise, next.OverlayAddress)
	if !in.nat && (report.State == hostaddress.Missing || report.State == hostaddress.Translated) {
		s.notef("warning: this host does not have the address %s yet", report.Host)
	}
	if report.Overlay != "" && next.OverlayAddress != report.Host {
		s.notef("warning: this host does not have its overlay_address %s; change it in %s", report.Overlay, s.file)
	}
	if net.ParseIP(report.Host).IsLoopback() {
		s.notef("warning: other hosts cannot reach this node at the loopback address %s", report.Host)
	}
	s.warnIfDynamic(report.Host)
	result := map[string]any{"advertise": next.Advertise, "listen": next.Listen, "peers": next.Peers}
	if in.plan {
		return s.result(result, "this node would advertise %s, and listen on %s", next.Advertise, next.Listen)
	}
	if err := node.EditConfig(s.file, addressSettings(next)...); err != nil {
		return err
	}
	if err := hostaddress.Record(next.DataDir, !in.nat); err != nil {
		return fmt.Errorf("record whether this host is behind NAT: %w", err)
	}
	s.notef("updated %s; to apply it, run: systemctl restart --no-block debvisor", s.file)
	return s.result(result, "this node will advertise %s, and listen on %s", next.Advertise, next.Listen)
}

// applyTo moves the settings that name the node's address.
func (in addressChange) applyTo(c node.Config) (node.Config, error) {
	formerHost, formerPort, _ := net.SplitHostPort(c.Advertise) // it is valid or empty
	host, port, err := node.SplitAddress("address", in.address, cmp.Or(formerPort, cluster.DefaultPort))
	if err != nil {
		return c, err
	}
	if err := node.CheckPeers("peer", in.peers); err != nil {
		return c, err
	}
	c.Advertise = net.JoinHostPort(host, port)
	if len(in.peers) > 0 {
		c.Peers = in.peers
	}
	listenHost, listenPort, _ := net.SplitHostPort(c.Listen)
	if in.nat {
		if listenHost == formerHost {
			c.Listen = net.JoinHostPort("0.0.0.0", listenPort)
		}
		return c, nil
	}
	if listenHost != "" && !net.ParseIP(listenHost).IsUnspecified() {
		listenHost = host
	}
	c.Listen = net.JoinHostPort(listenHost, port)
	if c.OverlayAddress == formerHost && net.ParseIP(host) != nil {
		c.OverlayAddress = host
	}
	return c, nil
}

func addressSettings(c node.Config) []hcledit.Setting {
	settings := []hcledit.Setting{{Name: "listen", Value: cty.StringVal(c.Listen)}, {Name: "advertise", Value: cty.StringVal(c.Advertise)}}
	if c.OverlayAddress != "" {
		settings = append(settings, hcledit.Setting{Name: "overlay_address", Value: cty.StringVal(c.OverlayAddress)})
	}
	var peers []cty.Value
	for _, address := range c.Peers {
		peers = append(peers, cty.StringVal(address))
	}
	if len(peers) > 0 {
		settings = append(settings, hcledit.Setting{Name: "peers", Value: cty.ListVal(peers)})
	}
	return settings
}
