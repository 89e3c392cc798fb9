//go:build !linux

package cli

import (
	"errors"

	"github.com/spf13/cobra"
)

// linuxOnly makes a command that says where it runs. Nodes need Linux; this
// system has the commands that manage a cluster.
func linuxOnly(use, short string) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short + " (Linux only)", DisableFlagParsing: true, Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return &usageError{err: errors.New("debvisor " + cmd.Name() + " runs on Linux only; the other commands work here, with DEBVISOR_ADDR set")}
		},
	}
}

func guardCommand() *cobra.Command {
	cmd := linuxOnly("thaw-guard SOCKET ID LIMIT", "Thaw a frozen guest after its time limit")
	cmd.Hidden = true
	return cmd
}

func simGuestCommand() *cobra.Command {
	cmd := linuxOnly("sim-guest CELL BEATS GEN", "Run a simulated guest under a lease")
	cmd.Hidden = true
	return cmd
}

func heartbeatCommand() *cobra.Command {
	cmd := linuxOnly("heartbeat DIR STALLED", "Keep a heartbeat in a shared pool")
	cmd.Hidden = true
	return cmd
}

func simWatchdogCommand() *cobra.Command {
	cmd := linuxOnly("sim-watchdog DIR TIMEOUT", "Run the watchdog of a simulated host")
	cmd.Hidden = true
	return cmd
}

func writeBarrierCommand() *cobra.Command {
	cmd := linuxOnly("write-barrier FILES", "Wait for outstanding writes to files on shared storage")
	cmd.Hidden = true
	return cmd
}

func supervisorCommand(*app) *cobra.Command {
	return linuxOnly("supervisor", "Run the HA supervisor and watchdog on this host")
}

func installerCommand(*app) *cobra.Command {
	return linuxOnly("installer", "Check answer files for the installer image")
}

func devCommand(*app) *cobra.Command  { return linuxOnly("dev", "Run a test cluster on this host") }
func initCommand(*app) *cobra.Command { return linuxOnly("init", "Create a new cluster on this host") }
func joinCommand(*app) *cobra.Command {
	return linuxOnly("join TOKEN@HOST", "Join this host to an existing cluster")
}
func agentCommand(*app) *cobra.Command { return linuxOnly("agent", "Run the node agent on this host") }
func localCommand(*app) *cobra.Command {
	return linuxOnly("local", "Manage this node's VMs without quorum")
}
func restoreCommand(*app) *cobra.Command {
	return linuxOnly("restore FILE", "Restore a cluster from a backup onto this host")
}
func recoverCommand(*app) *cobra.Command {
	return linuxOnly("recover", "Recover a cluster that has lost quorum")
}
func resetCommand(*app) *cobra.Command {
	return linuxOnly("reset", "Reset this node so it can join again")
}
