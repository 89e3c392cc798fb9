package cli

import "github.com/spf13/cobra"

func costCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "cost", Short: "Show cost and energy, and find savings", Example: "  debvisor cost optimize"}
	cmd.AddCommand(optimizeCommand(a), costPowerCommand(a))
	return cmd
}
