package node

import (
	"path/filepath"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/runner"
)

// hostRunner returns a runner for commands on this host; nil unless the node's configuration allows them.
func (n *node) hostRunner() plugins.Runner {
	switch {
	case !n.config.HostCommands:
		return nil
	case n.config.HostRoot == "" && runner.HasSystemd():
		return runner.New(runner.Config{Dir: filepath.Join(n.config.RunDir, "commands-"+n.server.Self().ID), Systemd: true})
	}
	return runner.New(runner.Config{Dir: filepath.Join(n.config.DataDir, "commands")})
}

// unitRunner is hostRunner for work that installs systemd units; nil on a host that is simulated or has no systemd.
func (n *node) unitRunner() plugins.Runner {
	if n.config.HostRoot != "" || !runner.HasSystemd() {
		return nil
	}
	return n.hostRunner()
}

// guestCommands returns a runner for commands in guests; nil if the hypervisor has none.
func (n *node) guestCommands() plugins.GuestCommands {
	guests, _ := n.machine.guests.(plugins.GuestCommands)
	return guests
}
