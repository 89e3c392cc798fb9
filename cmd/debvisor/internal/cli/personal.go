package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/personal"
)

func exportUserCommand(a *app) *cobra.Command {
	var match []string
	cmd := &cobra.Command{
		Use: "export NAME", Short: "Export the personal data of a user (GDPR access request)",
		Long: `Prints the objects and audit records that belong to a person or name them, as
JSON, or as YAML with -o yaml. It includes no secrets or hashes, and also works
after the account was deleted. Requires a cluster-wide admin.`,
		Example: "  debvisor user export ada --out ada.json\n  debvisor user export ada --match lovelace@example.org",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(users()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			data, err := c.ExportUser(ctx, args[0], match)
			if err != nil {
				return err
			}
			if !data.Account {
				a.notef("user %s has no account; add their full name with --match", clean(args[0]))
			}
			return a.emit(data)
		}),
	}
	cmd.Flags().StringArrayVar(&match, "match", nil, "also search for this text, e.g. a mail address; may be repeated")
	return a.outForOutput(cmd)
}

func forgetUserCommand(a *app) *cobra.Command {
	var ch change
	var yes bool
	cmd := &cobra.Command{
		Use: "forget NAME", Short: "Erase the personal data of a user (GDPR erasure request)",
		Long: `Deletes a user with their password, MFA, sessions, API keys and preferences, and
removes them from on-call rotations. VMs and other workloads are not changed.
It reports which data is retained, where, and until when. Requires a
cluster-wide admin.`,
		Example: "  debvisor user forget ada --plan\n  debvisor user forget ada",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(users()),
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		if !yes && !ch.plan && !a.asking {
			return usage(cmd, "confirmation requires a terminal; review --plan, then use --yes")
		}
		if !yes || ch.plan {
			if err := a.planForget(ctx, c, args[0]); err != nil || ch.plan {
				return err
			}
			if ok, err := a.confirm("erase the data of "+clean(args[0])+"?", false); err != nil || !ok {
				return err
			}
		}
		var erasure *personal.Erasure
		if _, err := ch.do(a, func(o ...client.Option) (err error) {
			erasure, err = c.ForgetUser(ctx, args[0], o...)
			return err
		}); err != nil {
			return err
		}
		if a.structured() {
			return a.emit(erasure)
		}
		for _, line := range append([]string{"erased: " + dash(strings.Join(erasure.Erased, ", "))}, erasure.Notes()...) {
			a.say(2, line)
		}
		return nil
	})
	ch.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

// planForget shows the plan, with its long notes wrapped.
func (a *app) planForget(ctx context.Context, c *client.Client, user string) error {
	var plan api.Plan
	if _, err := c.ForgetUser(ctx, user, client.AsPlan(&plan)); err != nil {
		return err
	}
	return a.showPlan(&plan)
}
