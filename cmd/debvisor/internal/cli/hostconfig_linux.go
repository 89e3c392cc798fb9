package cli

import (
	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

// hostHelperCommand is started by the agent, with a request on its input.
func hostHelperCommand() *cobra.Command {
	return &cobra.Command{
		Use: node.HostHelperWord, Hidden: true, Short: "Apply a host configuration for the agent",
		Example: "  debvisor " + node.HostHelperWord + " <request.json", Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return node.RunHostHelper(cmd.Context(), cmd.InOrStdin()) },
	}
}
