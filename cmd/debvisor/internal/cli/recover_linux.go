package cli

import (
	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

func recoverCommand(a *app) *cobra.Command {
	var file, reason string
	var look, yes bool
	flags := node.DefaultConfig()
	cmd := &cobra.Command{
		Use: "recover", Short: "Bring back a cluster that lost its majority for good",
		Long: `Has the node of this machine go on as the only voter of its cluster, with all
that its log has. The others vote again once they are back and have caught up.

Only for a majority that is lost for good. If it comes back with its data, two
clusters run the same VMs. Before:
 1. End every agent that is left: systemctl kill debvisor. To stop it would shut
    down guests that may start elsewhere, and without a majority none does.
 2. Compare them with --look. The one with the highest term, and of those the
    highest index, knows most: recover there, and nowhere else.
 3. Make sure that the machines that are lost never start with their old data.
Then start the agent here, then the others that are left. For each lost machine:
debvisor node confirm-off, then debvisor node remove.`,
		Example: "  debvisor recover --look\n  debvisor recover --reason 'two of three machines burnt'",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			config, err := agentConfig(cmd, file, &flags)
			if err != nil {
				return &usageError{err: err}
			}
			place := cluster.Config{DataDir: config.DataDir}
			found, err := cluster.Recover(place, "", true)
			if err != nil {
				return err
			}
			if look {
				return a.result(found, "node %s of cluster %s knows everything up to term %d, index %d", found.Node, found.ClusterID, found.Term, found.Index)
			}
			if !yes {
				a.notef("node %s goes on alone from term %d, index %d; what only the lost nodes knew is gone", found.Node, found.Term, found.Index)
				a.notef("if a majority of the other voters ever starts with its old data, VMs run twice")
				if ok, err := a.confirm("are they lost for good, and is this the survivor that knows most?", false); err != nil || !ok {
					return err
				}
			}
			if found, err = cluster.Recover(place, reason, false); err != nil {
				return err
			}
			if !a.structured() {
				a.notef("next:\n  systemctl start debvisor         here, then on the others that are left\n  debvisor node confirm-off NAME   for each machine that is lost\n  debvisor node remove NAME")
			}
			return a.result(found, "node %s goes on as the only voter when its agent starts", found.Node)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file of the agent (default "+configDefault+", if it exists)")
	cmd.Flags().StringVar(&flags.DataDir, "data-dir", flags.DataDir, "directory of the node")
	cmd.Flags().StringVar(&reason, "reason", "", "why, for the journal")
	cmd.Flags().BoolVar(&look, "look", false, "only tell how much this node knows")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask: I have made sure")
	_ = cmd.MarkFlagFilename("config", "hcl")
	_ = cmd.MarkFlagDirname("data-dir")
	return cmd
}
