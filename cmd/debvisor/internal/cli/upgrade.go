package cli

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func upgradeCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Manage a rolling upgrade of the cluster",
		Long: `Install the new release on one node at a time. Until you activate its cluster
version, any node can go back to the old release. Features that store new data
are available after the activation.`,
		Example: "  debvisor upgrade status\n  debvisor upgrade activate",
	}
	cmd.AddCommand(upgradeStatusCommand(a), upgradeActivateCommand(a))
	return cmd
}

func upgradeStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show each node's release and any activation blockers",
		Example: "  debvisor upgrade status\n  debvisor upgrade status -o json | jq .blockers",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			status, err := c.Status(ctx)
			if err != nil {
				return err
			}
			u := status.Upgrade()
			if a.structured() {
				return a.emit(u)
			}
			a.showUpgrade(u)
			return nil
		}),
	}
}

func (a *app) showUpgrade(u api.UpgradeStatus) {
	t := table{titles: []string{"NODE", "ROLE", "RELEASE", "SUPPORTS", "HEALTH"}, keep: []bool{true, false, true, true, true}}
	for _, m := range u.Nodes {
		supports := "-"
		if m.ClusterVersion > 0 {
			supports = strconv.Itoa(int(m.ClusterVersion))
		}
		t.rows = append(t.rows, []string{m.Name, roleText(&m), dash(m.Version), supports, healthText(&m)})
	}
	a.printf("%s\nCluster version %d is active.\n", t.render(a.limit()), u.Active)
	switch {
	case u.Newest == u.Active:
		a.printf("No node supports a newer one.\n")
	case len(u.Blockers) == 0:
		a.printf("Version %d is ready. To activate it, run: debvisor upgrade activate\n", u.Newest)
	default:
		a.printf("Version %d cannot be activated yet:\n", u.Newest)
		for _, blocker := range u.Blockers {
			a.say(4, "  "+blocker)
		}
	}
}

func upgradeActivateCommand(a *app) *cobra.Command {
	var yes bool
	var ch change
	cmd := &cobra.Command{
		Use: "activate", Short: "Activate the newest cluster version",
		Long: `Activates the newest cluster version. Every node must be online and run a
release that supports it. Afterwards, older releases no longer start.`,
		Example: "  debvisor upgrade activate --plan\n  debvisor upgrade activate --yes",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			status, err := c.Status(ctx)
			if err != nil {
				return err
			}
			u := status.Upgrade()
			report := func(active uint32, text string) error {
				return a.result(map[string]any{"cluster_version": active, "newest": u.Newest}, text, u.Newest)
			}
			if u.Newest == u.Active {
				return report(u.Active, "Cluster version %d is already active, and no node supports a newer one.")
			}
			// The plan names the nodes that block it, before the user is asked.
			if err := c.Activate(ctx, u.Newest, client.AsPlan(&api.Plan{})); err != nil {
				return err
			}
			if ch.plan {
				return report(u.Active, "Cluster version %d would be activated. Nothing was changed.")
			}
			if !yes {
				question := fmt.Sprintf("Activate cluster version %d? No node can go back to an older release afterwards.", u.Newest)
				if ok, err := a.confirm(question, true); err != nil || !ok {
					return err
				}
			}
			if _, err := ch.do(a, func(o ...client.Option) error { return c.Activate(ctx, u.Newest, o...) }); err != nil {
				return err
			}
			return report(u.Newest, "Cluster version %d is active.")
		}),
	}
	ch.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}
