package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
)

// userRow is a user with the second factor, if there is one to be seen.
type userRow struct {
	api.User
	Factor *api.Factor `json:"factor,omitzero"`
}

func (r *userRow) factor() string {
	state := factorState(r.Factor)
	if state != "on" && r.FactorRequired {
		return "required"
	}
	return state
}

func users() *noun[userRow] {
	kind, _ := api.LookupKind(api.KindUser)
	n := &noun[userRow]{kind: kind, word: kind.Name, many: "users", watches: []string{api.KindUser, api.KindFactor}}
	n.head = func(row *userRow) *api.Meta { return &row.Meta }
	n.list, n.get = listUsers, getUser
	n.remove = func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error {
		return client.Resource[api.User](c, api.KindUser).Delete(ctx, tenant, name, 0, o...)
	}
	n.columns = slices.Concat([]column[userRow]{nameColumn(n.head),
		{title: "ROLES", value: func(_ *app, u *userRow) string { return strings.Join(u.Roles, ",") }},
		{title: "TENANTS", value: func(_ *app, u *userRow) string { return cmp.Or(strings.Join(u.Tenants, ","), "all") }},
		{title: "ALLOWED FROM", wide: true, value: func(_ *app, u *userRow) string {
			return cmp.Or(strings.Join(u.Addresses, ","), "everywhere")
		}},
		{title: "PROVIDER", wide: true, value: func(_ *app, u *userRow) string { return cmp.Or(u.Provider, "local") }},
		{title: "SERVICE", wide: true, value: func(_ *app, u *userRow) string { return yesNo(u.Service) }},
		{title: "STATE", keep: true, value: func(_ *app, u *userRow) string {
			if u.Disabled {
				return "disabled"
			}
			return "enabled"
		}},
		{title: "MFA", keep: true, value: func(_ *app, u *userRow) string { return u.factor() }},
		{title: "FULL NAME", value: func(_ *app, u *userRow) string { return dash(u.FullName) }},
	}, metaColumns(n.head))
	return n
}

func listUsers(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[userRow], error) {
	list, err := client.Resource[api.User](c, api.KindUser).All(ctx, o)
	if err != nil {
		return nil, err
	}
	read := client.ReadOptions{At: o.At, Stale: o.Stale}
	if o.At == 0 {
		read.MinIndex = list.Index
	}
	all, err := client.Resource[api.Factor](c, api.KindFactor).All(ctx, client.ListOptions{ReadOptions: read})
	if err != nil {
		return nil, err
	}
	byName := make(map[string]*api.Factor, len(all.Items))
	for i := range all.Items {
		byName[all.Items[i].Name] = &all.Items[i]
	}
	out := &client.List[userRow]{Index: list.Index}
	for _, u := range list.Items {
		out.Items = append(out.Items, userRow{User: u, Factor: byName[u.Name]})
	}
	return out, nil
}

func getUser(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*userRow, error) {
	u, _, err := client.Resource[api.User](c, api.KindUser).Get(ctx, tenant, name, o)
	if err != nil {
		return nil, err
	}
	f, _, err := client.Resource[api.Factor](c, api.KindFactor).Get(ctx, "", name, o)
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return nil, err
	}
	return &userRow{User: *u, Factor: f}, nil
}

func userCommand(a *app) *cobra.Command {
	n := users()
	cmd := n.command(a, createUserCommand(a), setUserCommand(a), userPasswordCommand(a), signOutCommand(a),
		exportUserCommand(a), forgetUserCommand(a), n.deleteCommand(a, " and end their sessions"))
	a.acceptAliases(cmd, api.KindUser)
	cmd.Short = "Manage users and service accounts"
	cmd.Long = `Manages users and service accounts. Users sign in with "debvisor login".
Service accounts are for programs and have no password; create their API keys
with "debvisor key create --owner".`
	return cmd
}

// userFlags are what a user is made of.
func (a *app) userFlags(cmd *cobra.Command, u *api.User) {
	flags := cmd.Flags()
	flags.StringVar(&u.FullName, "full-name", "", "full name of the user")
	flags.StringSliceVar(&u.Roles, "role", nil, "role to grant; may be repeated")
	_ = cmd.RegisterFlagCompletionFunc("role", a.completeRoles())
	flags.StringSliceVar(&u.Tenants, "tenant-only", nil, "limit the roles to this tenant; may be repeated")
	_ = cmd.RegisterFlagCompletionFunc("tenant-only", a.completeNames(tenants()))
	flags.StringSliceVar(&u.Addresses, "from", nil, "allow access only from this network, e.g. 10.0.0.0/8; may be repeated")
	flags.BoolVar(&u.FactorRequired, "factor-required", false, "require MFA for this user")
}

func createUserCommand(a *app) *cobra.Command {
	var u api.User
	return createCommand(a, &creation[api.User, *api.User]{
		kind: api.KindUser, example: "  debvisor user create ada --role operator --full-name 'Ada Lovelace'\n  debvisor user password ada\n  debvisor user create ci-bot --service --role developer --tenant-only shop",
		flags: func(cmd *cobra.Command) {
			a.userFlags(cmd, &u)
			cmd.Flags().BoolVar(&u.Service, "service", false, "create a service account, which has API keys and no password")
			_ = cmd.MarkFlagRequired("role")
		},
		build: func(context.Context, *cobra.Command, *client.Client) (*api.User, error) { return &u, nil },
	})
}

func setUserCommand(a *app) *cobra.Command {
	var want api.User
	var ch change
	cmd := &cobra.Command{
		Use: "set NAME", Short: "Change a user's roles and settings, or disable the user",
		Long:    "Changes only the given settings. A disabled user is signed out and cannot sign\nin.",
		Example: "  debvisor user set ada --role operator --role auditor\n  debvisor user set ada --disabled",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeNames(users()),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client()
			if err != nil {
				return err
			}
			all := client.Resource[api.User](c, api.KindUser)
			u, _, err := all.Get(cmd.Context(), "", args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			for flag, take := range map[string]func(){
				"full-name": func() { u.FullName = want.FullName }, "role": func() { u.Roles = want.Roles },
				"tenant-only": func() { u.Tenants = want.Tenants }, "from": func() { u.Addresses = want.Addresses },
				"factor-required": func() { u.FactorRequired = want.FactorRequired },
				"disabled":        func() { u.Disabled = want.Disabled }} {
				if cmd.Flags().Changed(flag) {
					take()
				}
			}
			input.Normalize(u)
			if err := u.Validate(); err != nil {
				return api.AsError(err).OnMissing(api.KindUser, u.Name)
			}
			save := func(o ...client.Option) error {
				changed, err := all.Put(cmd.Context(), u, o...)
				u = cmp.Or(changed, u)
				return err
			}
			planned, err := ch.edit(a, save)
			if err != nil || planned {
				return err
			}
			return a.result(u, "user %s changed", clean(u.Name))
		},
	}
	ch.flags(cmd)
	a.userFlags(cmd, &want)
	cmd.Flags().BoolVar(&want.Disabled, "disabled", false, "disable the user; --disabled=false enables the user again")
	return cmd
}

func userPasswordCommand(a *app) *cobra.Command {
	var file string
	var ch change
	cmd := &cobra.Command{
		Use: "password NAME", Short: "Set a temporary password and sign the user out",
		Long: "Sets a temporary password, which must have at least 12 characters and be hard to\nguess. It is read from a prompt " +
			"or a file, never from an argument. It is valid\nfor 72 hours, and only for choosing a new password with \"debvisor password\".",
		Example: "  debvisor user password ada\n  debvisor user password ada --password-file ada.password",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeNames(users()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			password, err := a.secret("new password", file, true)
			if err != nil {
				return err
			}
			planned, err := ch.do(a, func(o ...client.Option) error { return c.SetPassword(ctx, args[0], password, o...) })
			if err == nil && !planned {
				a.notef("user %s has a temporary password, and must change it within 72 hours", clean(args[0]))
			}
			return err
		}),
	}
	ch.flags(cmd)
	cmd.Flags().StringVar(&file, "password-file", "", "file with the password")
	return cmd
}

func signOutCommand(a *app) *cobra.Command {
	var ch change
	var everybody, yes bool
	cmd := &cobra.Command{
		Use: "sign-out NAME", Short: "End all sessions of one user or of all users",
		Long: `Ends all sessions of a user on every node, and revokes the user's certificates.
--all does this for all users, including you, and requires the admin role. API
keys keep working.`,
		Example: "  debvisor user sign-out ada\n  debvisor user sign-out --all --plan",
		Args: func(cmd *cobra.Command, args []string) error {
			if everybody {
				return exactly()(cmd, args)
			}
			return exactly("NAME")(cmd, args)
		},
		ValidArgsFunction: a.completeNames(users()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			who, do := "every user", c.EndEverySession
			if !everybody {
				who = "user " + clean(args[0])
				do = func(ctx context.Context, o ...client.Option) error { return c.EndSessions(ctx, args[0], o...) }
			}
			if everybody && !yes && !ch.plan {
				if ok, err := a.confirm("sign out all users, including yourself?", true); err != nil || !ok {
					return err
				}
			}
			planned, err := ch.do(a, func(o ...client.Option) error { return do(ctx, o...) })
			if err == nil && !planned {
				a.notef("%s is signed out everywhere", who)
			}
			return err
		}),
	}
	ch.flags(cmd)
	cmd.Flags().BoolVar(&everybody, "all", false, "sign out all users, including yourself")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func sessions() *noun[api.Session] {
	n := nounOf[api.Session](api.KindSession, "sessions")
	n.columns = slices.Concat([]column[api.Session]{nameColumn(n.head),
		{title: "USER", value: func(_ *app, s *api.Session) string { return s.User }},
		{title: "FROM", value: func(_ *app, s *api.Session) string { return dash(s.From) }},
		{title: "MFA", keep: true, wide: true, value: func(_ *app, s *api.Session) string { return yesNo(s.SecondFactor) }},
		{title: "EXPIRES", value: func(a *app, s *api.Session) string { return until(a.now(), s.Expires) }},
		{title: "CLIENT", value: func(_ *app, s *api.Session) string { return dash(s.Agent) }},
	}, metaColumns(n.head))
	n.remove = func(ctx context.Context, c *client.Client, _, name string, o ...client.Option) error {
		return c.EndSession(ctx, name, o...)
	}
	return n
}

func sessionCommand(a *app) *cobra.Command {
	n := sessions()
	return n.command(a, n.deleteCommand(a, ""))
}
