package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

const runbookSettings = `
disabled answer no alerts
match answer the alerts with these labels, as key=value, e.g. rule=vm-down
matchers further conditions on labels, e.g. 'env!=prod'
advice instructions for people, shown with the diagnosis
approval required (default), or none to run automatically with your permissions
cooldown pause after a run, for each object (default 1h, at least 1s)
step a step, e.g. 'name=boot verb=restart', 'name=cpu set=cpus=4' or 'name=dump job=heap-dump'; may be repeated
verify.within time in which the alert's condition must clear (default 10m)
verify.otherwise keep (default) or undo the changes if it does not clear`

// runbooks has the stored and the built-in runbooks. Past and stale reads have only the stored ones.
func runbooks() *noun[api.RunbookStatus] {
	type row = api.RunbookStatus
	n := nounOf(api.KindRunbook, "runbooks",
		keptColumn("NAME", func(r *row) string { return r.Name }),
		keptColumn("STATE", runbookState),
		keptColumn("APPROVAL", runbookApproval),
		textColumn("STEPS", runbookStepsText),
		wideColumn("MATCH", func(r *row) string { return matchText(r.Match, r.Matchers) }),
		wideColumn("DESCRIPTION", func(r *row) string { return r.Description }))
	n.watches = []string{api.KindRunbook, api.KindProposal}
	stored := *n
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[row], error) {
		list, err := stored.list(ctx, c, o)
		if err != nil || o.At != 0 || o.Stale {
			return list, err
		}
		all, err := c.RunbookStatus(ctx)
		list.Items = slices.DeleteFunc(all, func(r row) bool {
			if r.BuiltIn {
				lacks := func(word string) bool { return !strings.Contains(r.Name, word) }
				return len(o.Labels) > 0 || slices.ContainsFunc(strings.Fields(strings.ToLower(o.Search)), lacks)
			}
			return !slices.ContainsFunc(list.Items, func(selected row) bool { return selected.Name == r.Name })
		})
		return list, err
	}
	n.get = func(ctx context.Context, c *client.Client, _, name string, o client.ReadOptions) (*row, error) {
		if o.At == 0 && !o.Stale {
			all, err := c.RunbookStatus(ctx)
			if err != nil && api.CodeOf(err) != api.CodeForbidden {
				return nil, err
			}
			if i := slices.IndexFunc(all, func(r row) bool { return r.Name == name }); i >= 0 {
				return &all[i], nil
			}
		}
		return stored.get(ctx, c, "", name, o)
	}
	return n
}

func runbookState(r *api.RunbookStatus) string {
	switch {
	case r.Disabled:
		return "disabled"
	case r.Suspended != "":
		return "suspended"
	case r.BuiltIn:
		return "built-in"
	}
	return "enabled"
}

func runbookApproval(r *api.RunbookStatus) string {
	if len(r.Steps) == 0 {
		return "-"
	}
	return cmp.Or(r.Approval, api.ApprovalRequired)
}

func runbookStepsText(r *api.RunbookStatus) string {
	var steps []string
	for _, step := range r.Steps {
		steps = append(steps, runbookStepText(step))
	}
	return cmp.Or(strings.Join(steps, "; "), "advice only")
}

func runbookStepText(s api.RunbookStep) string {
	switch {
	case len(s.Set) > 0:
		return "set " + labelText(s.Set)
	case len(s.Increase) > 0:
		return "increase " + labelText(s.Increase)
	case s.Job != "":
		return "job " + s.Job
	}
	return s.Verb
}

func runbookCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "runbook", Short: "Manage runbooks, which answer alerts with steps",
		Example: "  debvisor runbook list\n  debvisor runbook run more-memory vm/db --plan"}
	cmd.AddCommand(runbooks().listCommand(a), showRunbookCommand(a), runRunbookCommand(a))
	return cmd
}

func showRunbookCommand(a *app) *cobra.Command {
	var o client.ReadOptions
	cmd := &cobra.Command{Use: "show NAME", Short: "Show a stored or built-in runbook as HCL", Example: "  debvisor runbook show vm-down",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(runbooks())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		book, err := runbooks().get(ctx, c, "", args[0], o)
		if err != nil {
			return err
		}
		text, err := spec.Format(api.KindRunbook, &book.Runbook)
		if err != nil {
			return err
		}
		if book.Suspended != "" {
			a.notef("warning: this runbook needs approval: %s", clean(book.Suspended))
		}
		if book.BuiltIn {
			text = append([]byte("# Built-in. A runbook with the same name replaces it.\n"), text...)
		}
		return a.result(book, "%s", strings.TrimSpace(string(text)))
	})
	readFlags(cmd, &o)
	return cmd
}

func runRunbookCommand(a *app) *cobra.Command {
	p := approval{a: a}
	var approve bool
	cmd := &cobra.Command{Use: "run NAME [KIND/NAME]", Short: "Propose the steps of a runbook for an object or an alert",
		Long: "Plans the steps of a runbook, and creates a proposal that waits for approval.\n" +
			"Without KIND/NAME, it answers the only firing alert that the runbook matches.\n" +
			"With --approve, or if the runbook needs no approval, the steps run at once\nwith your permissions.",
		Example: "  debvisor runbook run more-memory vm/db --plan\n  debvisor runbook run vm-down alert/vm-down-1234 --approve"}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 1 {
			return exactly("NAME", "KIND/NAME")(cmd, args)
		}
		return exactly("NAME")(cmd, args)
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(given) == 0 {
			return a.completeNames(runbooks())(cmd, given, typed)
		}
		return a.completeReferences()(cmd, given[1:], typed)
	}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		var target api.ProposalTarget
		if len(args) > 1 {
			r, err := a.reference(cmd, args[1])
			if err != nil {
				return err
			}
			target = api.ProposalTarget{Kind: r.kind.Name, Tenant: r.tenant, Name: r.name}
		}
		return p.runRunbook(ctx, c, args[0], target, approve)
	})
	p.flags(cmd)
	cmd.Flags().BoolVar(&approve, "approve", false, "also approve the proposal, and run its steps")
	return cmd
}

func (p *approval) runRunbook(ctx context.Context, c *client.Client, name string, target api.ProposalTarget, approve bool) error {
	book, err := runbooks().get(ctx, c, "", name, client.ReadOptions{})
	if err != nil {
		return err
	}
	var detail *api.ProposalDetail
	if p.change.plan || len(book.Steps) == 0 {
		detail, err = c.PreviewRunbook(ctx, name, target)
		if err != nil {
			return err
		}
		detail.Name = ""
		return showProposalDetail(p.a, detail, firstFacts)
	}
	_, err = p.change.do(p.a, func(o ...client.Option) (err error) {
		detail, err = c.RunRunbook(ctx, name, target, o...)
		return err
	})
	if err != nil {
		return err
	}
	// The next apply reverts an edit to an object that a file manages, so that always needs approval.
	edits := slices.ContainsFunc(detail.Steps, func(s api.ProposalStep) bool { return len(s.Changes) > 0 })
	managed := edits && detail.Labels[api.ManagedLabel] != ""
	automatic := book.Automatic() && book.Suspended == "" && !managed && detail.Obstacle == ""
	if detail.State != api.ProposalPending || !approve && !automatic {
		return showProposalDetail(p.a, detail, firstFacts)
	}
	p.yes = p.yes || automatic
	p.change.requestID = "" // it belongs to the creation
	p.decision.Revision = detail.Modified
	return p.review(ctx, c, detail)
}
