package cli

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func roles() *noun[api.Role] {
	n := nounOf[api.Role](api.KindRole, "custom roles")
	n.columns = slices.Concat([]column[api.Role]{nameColumn(n.head),
		{title: "TENANTS", value: func(_ *app, r *api.Role) string { return dash(strings.Join(r.Tenants, ",")) }},
		{title: "INHERITS", value: func(_ *app, r *api.Role) string { return dash(strings.Join(r.Inherits, ",")) }},
		{title: "RULES", keep: true, value: func(_ *app, r *api.Role) string { return strconv.Itoa(len(r.Rules)) }},
		{title: "DESCRIPTION", value: func(_ *app, r *api.Role) string { return dash(r.Description) }},
	}, metaColumns(n.head))
	return n
}

func roleCommand(a *app) *cobra.Command {
	n := roles()
	get := n.get
	n.get = func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*api.Role, error) {
		if slices.Contains(api.BuiltInRoles(), name) {
			return nil, api.Errorf(api.CodeNotFound, "is a built-in role, which has no editable rules").On(api.KindRole, name).
				Do("see the RBAC guide, or check a user with: debvisor can-i VERB KIND --user NAME")
		}
		return get(ctx, c, tenant, name, o)
	}
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Manage custom roles and their permissions (RBAC)"
	cmd.Long = `Manages custom roles for role-based access control (RBAC). The list omits the
built-in roles, which cannot be changed:
  ` + strings.Join(api.BuiltInRoles(), ", ") + "."
	return cmd
}

// completeRoles completes the names of roles, built in or not.
func (a *app) completeRoles() cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
		names, directive := a.completeNames(roles())(cmd, nil, typed)
		for _, r := range api.BuiltInRoles() {
			if strings.HasPrefix(r, typed) {
				names = append(names, r)
			}
		}
		return names, directive
	}
}

func canCommand(a *app) *cobra.Command {
	var user string
	var labels []string
	var gets map[string]string
	cmd := &cobra.Command{
		Use: "can-i VERB KIND[/NAME]...", Short: "Check whether you have a permission, and by which rule",
		Long: `Checks whether you have a permission, and shows the rule that decides it. Give
several VERB KIND pairs to check several permissions. --user checks another user
that you can view, and --label checks an object with the given labels. It exits
with status 5 if any permission is denied.`,
		Example: "  debvisor can-i delete vm/web\n  debvisor can-i create network --tenant shop\n  debvisor can-i start vm/web stop vm/web delete vm/web\n  debvisor can-i stop vm/web --user ada\n  debvisor can-i create vm --label env=dev",
		Args: func(cmd *cobra.Command, args []string) error {
			if n := len(args); n < 2 || n%2 != 0 {
				return usage(cmd, "expected pairs of VERB and KIND[/NAME], got %d arguments", n)
			}
			var err error
			gets, err = parseLabels(cmd, labels)
			return err
		},
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			questions := make([]api.Question, 0, len(args)/2)
			for i := 0; i < len(args); i += 2 {
				q := api.Question{Verb: args[i], User: user, Labels: gets}
				q.Kind, q.Name, _ = strings.Cut(args[i+1], "/")
				if k, known := api.LookupKind(q.Kind); known {
					q.Tenant = a.scope(k)
				}
				questions = append(questions, q)
			}
			answers, err := c.CanIEach(ctx, questions)
			if err != nil {
				return err
			}
			return a.showPermissions(args, answers)
		}),
	}
	cmd.Flags().StringVar(&user, "user", "", "check this user's permissions instead of yours")
	cmd.Flags().StringSliceVarP(&labels, "label", "l", nil, "assume that the object has this label, as key=value; may be repeated")
	_ = cmd.RegisterFlagCompletionFunc("user", a.completeNames(users()))
	return cmd
}

// showPermissions writes the answers to pairs of a verb and what it is about.
func (a *app) showPermissions(pairs []string, answers []api.Permission) error {
	allowed := true
	t := table{titles: []string{"VERB", "OBJECT", "ALLOWED", "REASON"}, keep: []bool{true, false, true}, wrap: true}
	for i, p := range answers {
		allowed = allowed && p.Allowed
		t.rows = append(t.rows, []string{pairs[2*i], pairs[2*i+1], yesNo(p.Allowed), p.Reason})
	}
	var err error
	switch {
	case len(answers) == 1:
		err = a.result(answers[0], "%s: %s", yesNo(allowed), clean(answers[0].Reason))
	case a.structured():
		err = a.emit(answers)
	default:
		a.printf("%s", t.render(a.limit()))
	}
	if err != nil || allowed {
		return err
	}
	return &exitError{status: statusForbidden}
}
