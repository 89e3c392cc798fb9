//go:build !linux

package cli

import "github.com/spf13/cobra"

func hostHelperCommand() *cobra.Command {
	cmd := linuxOnly("host-helper", "Apply a host configuration for the agent")
	cmd.Hidden = true
	return cmd
}

func checkSSHCommand(*app) *cobra.Command {
	return linuxOnly("check-ssh [FILE]", "Check SSH access to this host")
}
