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
		Use: "recover", Short: "Recover a cluster that has permanently lost quorum",
		Long: `Restarts the cluster with this node as its only voter, using all entries in its
log. Other nodes become voters again once they are back and have caught up.

Use this only if a majority of the voters is permanently lost. If they come back
with their data, two clusters run the same VMs. Before you recover:
 1. Kill every surviving agent: systemctl kill debvisor. A normal stop would
    shut down the HA VMs, which cannot restart elsewhere without quorum.
 2. Run --look on each survivor. Recover only on the node with the highest term
    and, among those, the highest index.
 3. Ensure that the lost hosts are powered off, and never start with their old
    data. With peer leases, their HA VMs keep running without an agent.
Then start the agent on this node, followed by the other survivors. For each
lost host, run "debvisor node confirm-off" and then "debvisor node remove".

To recover VMs that have lost their disks, use "debvisor vm recover" instead.`,
		Example: "  debvisor recover --look\n  debvisor recover --reason 'two of three hosts destroyed'",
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
				return a.result(found, "node %s of cluster %s has the log up to term %d, index %d", found.Node, found.ClusterID, found.Term,
					found.Index)
			}
			if !yes {
				a.notef("node %s will continue as the only voter from term %d, index %d; changes stored only on the lost nodes will be lost",
					found.Node, found.Term, found.Index)
				a.notef("if a majority of the other voters ever starts with its old data, VMs will run twice")
				if ok, err := a.consent("are those nodes permanently lost, and does this node have the most recent log?"); err != nil || !ok {
					return err
				}
			}
			if found, err = cluster.Recover(place, reason, false); err != nil {
				return err
			}
			if !a.structured() {
				a.notef("next:\n  systemctl start debvisor         here, then on the other survivors\n  debvisor node confirm-off NAME   " +
					"for each lost host\n  debvisor node remove NAME\n  debvisor standby list -A         and confirm each current copy")
			}
			return a.result(found, "node %s will be the only voter when its agent starts", found.Node)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "configuration file of the agent (default "+configDefault+", if it exists)")
	cmd.Flags().StringVar(&flags.DataDir, "data-dir", flags.DataDir, "data directory of the node")
	cmd.Flags().StringVar(&reason, "reason", "", "reason to record in the audit log")
	cmd.Flags().BoolVar(&look, "look", false, "only show the last term and index of this node's log")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation; you have completed the steps above")
	_ = cmd.MarkFlagFilename("config", "hcl")
	_ = cmd.MarkFlagDirname("data-dir")
	return cmd
}
