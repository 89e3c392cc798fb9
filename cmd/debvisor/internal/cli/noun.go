package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	watchQuiet   = 200 * time.Millisecond // changes that follow each other closely are shown together
	simulatedRow = "simulated hypervisor: no real VMs are running"
)

// column is one column of a noun's table.
type column[R any] struct {
	title string
	value func(a *app, row *R) string
	wide  bool // in wide tables and in show only
	keep  bool // never cut
}

// noun is one kind of object on the command line. R is what a row shows: the
// object, or the object with what became of it.
type noun[R any] struct {
	kind    api.Kind
	word    string // as typed: "vm"
	one     string // for messages; default: word
	aliases []string
	many    string // for help: "virtual machines"
	columns []column[R]
	watches []string // kinds whose changes change a row; empty: the kind itself

	head   func(row *R) *api.Meta
	list   func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[R], error)
	get    func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*R, error)
	remove func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error
	// more adds to rows as they are now what wide tables and programs see
	// besides; nil: nothing.
	more func(ctx context.Context, c *client.Client, tenant string, rows []R) error
	// hidden selects the rows that only wide tables and programs list; nil: none.
	hidden func(row *R) bool
	// order sorts the rows of a list; nil: as the server does.
	order func(x, y R) int
	// details renders what show prints below the fields; nil: nothing.
	details func(ctx context.Context, a *app, c *client.Client, row *R, o client.ReadOptions) string

	// beforeRemove runs once a deletion is confirmed; nil: nothing does. done skips the deletion or its plan.
	beforeRemove func(ctx context.Context, c *client.Client, name string, plan bool, remove func(...client.Option) error) (done bool, _ error)

	internal func(R) bool // rows of the cluster itself, which the plain table omits
}

// object ties a struct to the methods of its pointer.
type object[T any] interface {
	*T
	api.Object
}

// nounOf is the noun of a kind whose rows show the object alone.
func nounOf[T any, P object[T]](kind, many string, columns ...column[T]) *noun[T] {
	k, ok := api.LookupKind(kind)
	if !ok {
		panic("no such kind: " + kind)
	}
	return &noun[T]{
		kind: k, word: k.Name, many: many, columns: columns,
		head: func(row *T) *api.Meta { return P(row).Head() },
		list: func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[T], error) {
			return client.Resource[T, P](c, kind).All(ctx, o)
		},
		get: func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*T, error) {
			v, _, err := client.Resource[T, P](c, kind).Get(ctx, tenant, name, o)
			return v, err
		},
		remove: func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error {
			return client.Resource[T, P](c, kind).Delete(ctx, tenant, name, 0, o...)
		},
	}
}

// name is the first column of nearly every noun.
func nameColumn[R any](head func(*R) *api.Meta) column[R] {
	return column[R]{title: "NAME", value: func(_ *app, row *R) string { return head(row).Name }}
}

// metaColumns end every noun's columns.
func metaColumns[R any](head func(*R) *api.Meta) []column[R] {
	return []column[R]{
		{title: "AGE", keep: true, value: func(a *app, row *R) string { return age(a.now(), head(row).CreatedAt) }},
		{title: "LABELS", wide: true, value: func(_ *app, row *R) string { return labelText(head(row).Labels) }},
		{title: "REVISION", wide: true, value: func(_ *app, row *R) string { return fmt.Sprint(head(row).Modified) }},
		{title: "ID", wide: true, value: func(_ *app, row *R) string { return dash(head(row).ID) }},
	}
}

func labelText(labels map[string]string) string {
	var parts []string
	for k, v := range labels {
		parts = append(parts, k+"="+v)
	}
	slices.Sort(parts)
	return dash(strings.Join(parts, ","))
}

// command makes the noun's command with the subcommands list and show, and
// those in extra.
func (n *noun[R]) command(a *app, extra ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: n.word, Aliases: n.aliases, Short: "Manage " + n.many,
		Example: fmt.Sprintf("  debvisor %s list\n  debvisor %s show NAME -o yaml", n.word, n.word),
	}
	cmd.AddCommand(n.listCommand(a), n.showCommand(a))
	cmd.AddCommand(extra...)
	return cmd
}

// selection is what the flags of list choose.
type selection struct {
	labels []string
	search string
	all    bool
	watch  bool
	stale  bool
	at     uint64

	everywhere bool // --all-regions
}

func (s *selection) flags(cmd *cobra.Command, tenantScope bool) {
	f := cmd.Flags()
	f.StringSliceVarP(&s.labels, "label", "l", nil, "filter by label, as key=value; may be repeated")
	f.StringVar(&s.search, "search", "", "filter by words that must all occur in the name, tenant, ID or labels")
	f.BoolVarP(&s.watch, "watch", "w", false, "refresh the list whenever it changes")
	f.BoolVar(&s.stale, "stale", false, "read from the connected node instead of the leader; may be out of date")
	f.Uint64Var(&s.at, "at", 0, "show the list at this past revision (log index)")
	if tenantScope {
		f.BoolVarP(&s.all, "all-tenants", "A", false, "list objects of all tenants")
	}
}

func (s *selection) options(cmd *cobra.Command, tenant string) (client.ListOptions, error) {
	if s.everywhere && (s.watch || s.at != 0 || cmd.Flags().Changed("region")) {
		return client.ListOptions{}, usage(cmd, "--all-regions cannot be combined with --watch, --at or --region")
	}
	labels, err := parseLabelFilter(cmd, s.labels)
	return client.ListOptions{
		ReadOptions: client.ReadOptions{Stale: s.stale, At: s.at},
		Tenant:      tenant, All: s.all, Labels: labels, Search: s.search,
	}, err
}

// parseLabels reads key=value pairs; nil for none.
func parseLabels(cmd *cobra.Command, pairs []string) (map[string]string, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	labels := map[string]string{}
	for _, p := range pairs {
		k, v, ok := strings.Cut(p, "=")
		if !ok || k == "" {
			return nil, usage(cmd, "invalid label %q: expected key=value", p)
		}
		if strings.HasSuffix(k, "!") {
			return nil, usage(cmd, "invalid label %q: only key=value is supported", p)
		}
		labels[k] = v
	}
	return labels, checkKeys(cmd, pairs)
}

func (n *noun[R]) listCommand(a *app) *cobra.Command {
	var s selection
	var layout listLayout
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List " + n.many,
		Example: fmt.Sprintf("  debvisor %s list -o wide\n  debvisor %s list --watch\n  debvisor %s list -o json", n.word, n.word, n.word),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			n, err := n.arranged(a, cmd, layout)
			if err != nil {
				return err
			}
			o, err := s.options(cmd, a.scope(n.kind))
			if err != nil {
				return err
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			if s.everywhere {
				return n.listEverywhere(cmd.Context(), a, c, o)
			}
			if s.watch {
				return n.watch(cmd.Context(), a, c, o)
			}
			c = a.lastKnown.allow(c)
			list, err := n.list(cmd.Context(), c, o)
			o.Stale = o.Stale || a.lastKnown.used()
			if api.CodeOf(err) == api.CodeForbidden {
				return a.listUsable(cmd.Context(), c, n.kind.Name, o, err)
			}
			if err == nil {
				err = n.complete(cmd.Context(), a, c, o, list.Items)
			}
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(items(list.Items))
			}
			if n.internal != nil && a.format == formatTable && len(o.Labels) == 0 && o.Search == "" {
				list.Items = slices.DeleteFunc(list.Items, n.internal)
			}
			a.printf("%s", n.render(a, list.Items, o.All)+a.simulated(cmd.Context(), c))
			return nil
		},
	}
	s.flags(cmd, n.kind.TenantScope)
	s.regionFlag(cmd)
	layout.flags(cmd)
	return cmd
}

// complete adds to the rows what a table of 80 columns has no room for, and sorts them.
func (n *noun[R]) complete(ctx context.Context, a *app, c *client.Client, o client.ListOptions, rows []R) error {
	needed := a.format != formatTable || n.order != nil
	if n.more != nil && needed && o.At == 0 && !o.Stale && len(rows) > 0 {
		if err := n.more(ctx, c, tenantOf(o), rows); err != nil {
			return err
		}
	}
	if n.order != nil {
		slices.SortStableFunc(rows, n.order)
	}
	return nil
}

// tenantOf is the tenant of a list, or "*" for all.
func tenantOf(o client.ListOptions) string {
	if o.All {
		return "*"
	}
	return o.Tenant
}

// items makes the JSON of an empty list "[]" rather than "null".
func items[R any](rows []R) []R {
	if rows == nil {
		return []R{}
	}
	return rows
}

// watch shows the list now and after every change, until ctx ends.
func (n *noun[R]) watch(ctx context.Context, a *app, c *client.Client, o client.ListOptions) error {
	footer := ""
	if !a.structured() {
		footer = a.simulated(ctx, c)
	}
	return n.follow(ctx, c, o, func(rows []R) error {
		if err := n.complete(ctx, a, c, o, rows); err != nil {
			return ignoreEnd(ctx, err)
		}
		if a.structured() {
			return a.emitLine(items(rows))
		}
		text := n.render(a, rows, o.All) + footer
		if a.terminal {
			text = "\x1b[H\x1b[2J" + text // to the top, clear
		} else {
			text += "\n"
		}
		a.printf("%s", text)
		return nil
	})
}

// follow lists now and after every change of a kind that matters.
func (n *noun[R]) follow(ctx context.Context, c *client.Client, o client.ListOptions, show func([]R) error) error {
	list, err := n.list(ctx, c, o)
	if err != nil {
		return err
	}
	if err := show(list.Items); err != nil {
		return err
	}
	changed, failed := make(chan struct{}, 1), make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		failed <- signalChanges(ctx, c, client.EventOptions{After: list.Index, Kinds: n.watched()}, changed)
	}()
	for {
		select {
		case err := <-failed:
			return err
		case <-changed:
		}
		select {
		case err := <-failed:
			return err
		case <-time.After(watchQuiet):
		}
		if list, err = n.list(ctx, c, o); err != nil {
			return ignoreEnd(ctx, err)
		}
		if err := show(list.Items); err != nil {
			return err
		}
	}
}

// signalChanges puts a token into changed for every event, at most one ahead.
func signalChanges(ctx context.Context, c *client.Client, o client.EventOptions, changed chan<- struct{}) error {
	for _, err := range c.Events(ctx, o) {
		if err != nil {
			return err
		}
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	return nil
}

// ignoreEnd drops the error of a request that ended because the command was
// told to.
func ignoreEnd(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (n *noun[R]) watched() []string {
	if len(n.watches) > 0 {
		return n.watches
	}
	return []string{n.kind.Name}
}

// limit is how wide a line may be; 0 for any width.
func (a *app) limit() int {
	if a.format == formatWide || !a.fit {
		return 0
	}
	return a.width
}

// render makes the table of rows.
func (n *noun[R]) render(a *app, rows []R, tenants bool) string {
	if n.hidden != nil && a.format != formatWide {
		rows = slices.DeleteFunc(slices.Clone(rows), func(row R) bool { return n.hidden(&row) })
	}
	if len(rows) == 0 {
		return "no " + n.many + "\n"
	}
	var t table
	shown := slices.DeleteFunc(slices.Clone(n.columns), func(c column[R]) bool { return c.wide && a.format != formatWide })
	if tenants {
		shown = slices.Insert(shown, 0, column[R]{title: "TENANT", value: func(_ *app, row *R) string { return n.head(row).Tenant }})
	}
	for _, c := range shown {
		t.titles, t.keep = append(t.titles, c.title), append(t.keep, c.keep)
	}
	for i := range rows {
		var cells []string
		for _, c := range shown {
			cells = append(cells, c.value(a, &rows[i]))
		}
		t.rows = append(t.rows, cells)
	}
	return t.render(a.limit())
}

func (n *noun[R]) showCommand(a *app) *cobra.Command {
	var o client.ReadOptions
	cmd := &cobra.Command{
		Use: "show NAME", Short: "Show " + withArticle(singular(n.many)),
		Example: fmt.Sprintf("  debvisor %s show NAME\n  debvisor %s show NAME -o yaml", n.word, n.word),
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(n),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			tenant, name := a.scope(n.kind), args[0]
			if of, rest := api.SplitKey(name); of != "" && n.kind.Name == api.KindVM { // as top and simulate print it
				tenant, name = of, rest
			}
			c = a.lastKnown.allow(c)
			row, err := n.get(ctx, c, tenant, name, o)
			if err != nil {
				return err
			}
			o.Stale = o.Stale || a.lastKnown.used()
			if n.more != nil && o.At == 0 && !o.Stale {
				rows := []R{*row}
				if err := n.more(ctx, c, tenant, rows); err != nil {
					return err
				}
				row = &rows[0]
			}
			if a.structured() {
				return a.emit(row)
			}
			text := n.describe(a, row)
			if n.details != nil {
				text += n.details(ctx, a, c, row, o)
			}
			a.printf("%s", text+a.simulated(ctx, c))
			return nil
		}),
	}
	readFlags(cmd, &o)
	return cmd
}

func readFlags(cmd *cobra.Command, o *client.ReadOptions) {
	cmd.Flags().Uint64Var(&o.At, "at", 0, "show the object at this past revision (log index)")
	cmd.Flags().BoolVar(&o.Stale, "stale", false, "read from the connected node instead of the leader; may be out of date")
}

// describe writes every column of one row on a line of its own.
func (n *noun[R]) describe(a *app, row *R) string {
	t := table{titles: []string{"FIELD", "VALUE"}, keep: []bool{true}, wrap: true}
	for _, c := range n.columns {
		t.rows = append(t.rows, []string{strings.ToLower(c.title), c.value(a, row)})
	}
	_, rows, _ := strings.Cut(t.render(a.limit()), "\n")
	return rows
}

// simulated is the line that listings end with where no guest is real.
func (a *app) simulated(ctx context.Context, c *client.Client) string {
	nodes, err := client.Resource[api.Node](c, api.KindNode).All(ctx, client.ListOptions{ReadOptions: client.ReadOptions{Stale: true}})
	if err != nil {
		return "" // a remark is not worth an error
	}
	for _, node := range nodes.Items {
		if node.Hypervisor.Simulated {
			return simulatedRow + "\n"
		}
	}
	return ""
}

// deleteCommand makes "delete NAME..."; what says what goes with each.
func (n *noun[R]) deleteCommand(a *app, what string) *cobra.Command {
	var yes bool
	change := change{}
	cmd := &cobra.Command{
		Use: "delete NAME...", Aliases: []string{"rm"}, Short: "Delete " + n.many + what,
		Example: fmt.Sprintf("  debvisor %s delete NAME --plan\n  debvisor %s delete NAME", n.word, n.word),
		Args:    atLeastOne("NAME"), ValidArgsFunction: a.completeArgs(n),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			for _, name := range args {
				change.warn(a, func(o ...client.Option) error { return n.remove(ctx, c, a.scope(n.kind), name, o...) })
			}
			if !yes && !change.plan {
				ok, err := a.confirm(fmt.Sprintf("delete %s %s%s?", cmp.Or(n.one, n.word), clean(strings.Join(args, ", ")), what), true)
				if err != nil || !ok {
					return err
				}
			}
			return a.forEach(args, func(name string) error {
				remove := func(o ...client.Option) error { return n.remove(ctx, c, a.scope(n.kind), name, o...) }
				if n.beforeRemove != nil {
					if done, err := n.beforeRemove(ctx, c, name, change.plan, remove); done || err != nil {
						return err
					}
				}
				planned, err := change.do(a, remove)
				if err != nil || planned {
					return err
				}
				return a.deleted(n.kind.Name, a.scope(n.kind), name, "%s %s deleted", cmp.Or(n.one, n.word), clean(name))
			})
		}),
	}
	change.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return a.withOnePlan(cmd, 1)
}

// removed is what programs are told of an object that is gone.
type removed struct {
	Kind    string `json:"kind"`
	Tenant  string `json:"tenant,omitzero"`
	Name    string `json:"name"`
	Deleted bool   `json:"deleted"`
}

// deleted tells that an object is gone.
func (a *app) deleted(kind, tenant, name, format string, args ...any) error {
	if a.structured() {
		return a.emit(removed{Kind: kind, Tenant: tenant, Name: name, Deleted: true})
	}
	a.notef(format, args...)
	return nil
}

// completer lists names for the shell.
type completer interface {
	names(ctx context.Context, c *client.Client, tenant func(api.Kind) string) ([]string, error)
}

func (n *noun[R]) names(ctx context.Context, c *client.Client, tenant func(api.Kind) string) ([]string, error) {
	list, err := n.list(ctx, c, client.ListOptions{ReadOptions: client.ReadOptions{Stale: true}, Tenant: tenant(n.kind)})
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range list.Items {
		names = append(names, n.head(&list.Items[i]).Name)
	}
	return names, nil
}

// completeArgs completes one argument after the other, each with the names of
// its own kind of object; of the last kind there may be several where the usage
// says so.
func (a *app) completeArgs(kinds ...completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
		at := len(given)
		if at >= len(kinds) && strings.HasSuffix(cmd.Use, "...") {
			at = len(kinds) - 1
		}
		if at >= len(kinds) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.completeNames(kinds[at])(cmd, given[at:], typed)
	}
}

// completeNames completes with the names of objects. A cluster that does not
// answer soon completes nothing.
func (a *app) completeNames(n completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		c, err := a.clientWith(completionTimeout)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names, err := n.names(ctx, c, a.scope)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names = slices.DeleteFunc(names, func(s string) bool { return !strings.HasPrefix(s, typed) || slices.Contains(given, s) })
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
