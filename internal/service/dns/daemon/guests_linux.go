package daemon

import (
	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/internal/service/dns/guest"
	"github.com/debvisor/debvisor/internal/service/forward/lib/floating"
)

// GuestConfig has the node's settings for ForGuests.
type GuestConfig struct {
	Simulated bool          // the node runs no dnsmasq
	Namespace func() string // path of the guests' network namespace; empty: that of the process
}

// ForGuests returns the service that answers this node's guests for the zones of their tenants.
func ForGuests(node daemon.Node, config GuestConfig) daemon.Service {
	if config.Simulated {
		return daemon.Service{}
	}
	resolver := guest.New(guest.Config{
		Panics: node.Panics,
		State:  func() *fsm.View { return node.Cluster.State().Read() },
		Within: func(run func() error) error { return floating.Within(config.Namespace(), run) },
		Log:    node.Logger.Named("dns"),
	})
	return daemon.Service{
		Loops:          []daemon.Loop{resolver.Run},
		ConfigureAgent: func(c *agent.Config) { c.GuestDNS = resolver.Forwarding },
	}
}
