package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
)

const timeLayout = "2006-01-02 15:04:05"

// reference is an object named on the command line as KIND/NAME, or as
// KIND/TENANT/NAME.
type reference struct {
	kind         api.Kind
	tenant, name string
}

func (a *app) reference(cmd *cobra.Command, text string) (reference, error) {
	kindName, rest, ok := strings.Cut(text, "/")
	if !ok || rest == "" {
		return reference{}, usage(cmd, "invalid object %q: expected KIND/NAME, e.g. vm/web", text)
	}
	kind, ok := api.LookupKind(kindName)
	if !ok {
		return reference{}, usage(cmd, "kind %q is unknown%s", kindName, phrase.DidYouMean(kindName, kindNames()))
	}
	r := reference{kind: kind, tenant: a.scope(kind), name: rest}
	if tenant, name := api.SplitKey(rest); tenant != "" && kind.TenantScope {
		r.tenant, r.name = tenant, name
	}
	return r, nil
}

func kindNames() []string {
	var names []string
	for _, k := range api.Kinds() {
		names = append(names, k.Name)
	}
	return names
}

// referring is the body of a command about one object.
type referring func(ctx context.Context, c *client.Client, r reference) error

func (a *app) about(f referring) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		r, err := a.reference(cmd, args[0])
		if err != nil {
			return err
		}
		c, err := a.client()
		if err != nil {
			return err
		}
		return f(cmd.Context(), c, r)
	}
}

// kindCompleter lists the names of any kind.
type kindCompleter struct{ kind api.Kind }

func (k kindCompleter) names(ctx context.Context, c *client.Client, tenant func(api.Kind) string) ([]string, error) {
	list, err := c.Objects(ctx, k.kind, client.ListOptions{ReadOptions: client.ReadOptions{Stale: true}, Tenant: tenant(k.kind)})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, item := range list.Items {
		var head api.Meta
		if err := json.Unmarshal(item, &head); err != nil {
			return nil, err
		}
		names = append(names, head.Name)
	}
	return names, nil
}

// completeReferences completes KIND/NAME.
func (a *app) completeReferences() cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(given) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		kind, name, cut := strings.Cut(typed, "/")
		if k, ok := api.LookupKind(kind); ok && cut {
			names, directive := a.completeNames(kindCompleter{k})(cmd, nil, name)
			for i := range names {
				names[i] = kind + "/" + names[i]
			}
			return names, directive
		}
		var kinds []string
		for _, k := range kindNames() {
			if strings.HasPrefix(k, typed) {
				kinds = append(kinds, k+"/")
			}
		}
		return kinds, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
}

func eventsCommand(a *app) *cobra.Command {
	var o client.EventOptions
	var labels []string
	var limit int
	cmd := &cobra.Command{
		Use: "events", Short: "Show changes as they happen",
		Long: `Shows changes as they happen, until Ctrl-C. --after first replays the changes
after an index; use it to resume interrupted output.`,
		Example: "  debvisor events --kind vm --kind instance\n  debvisor events --after 1200 -o json",
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var err error
			if o.Labels, err = parseLabelFilter(cmd, labels); err != nil {
				return err
			}
			for _, k := range o.Kinds {
				if _, ok := api.LookupKind(k); !ok {
					return usage(cmd, "kind %q is unknown%s", k, phrase.DidYouMean(k, kindNames()))
				}
			}
			o.Tenant = a.tenant
			c, err := a.client()
			if err != nil {
				return err
			}
			shown := 0
			for record, err := range c.Events(cmd.Context(), o) {
				if err != nil {
					return err
				}
				if err := a.showRecord(record); err != nil {
					return err
				}
				if shown++; limit > 0 && shown == limit {
					break
				}
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.Uint64Var(&o.After, "after", 0, "first replay the changes after this index")
	f.StringSliceVar(&o.Kinds, "kind", nil, "filter by object kind; may be repeated")
	f.StringSliceVarP(&labels, "label", "l", nil, "filter by label, as key=value")
	f.IntVar(&limit, "limit", 0, "exit after N events (default: no limit)")
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(kindNames(), cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// showRecord writes one event.
func (a *app) showRecord(r *api.Record) error {
	if a.structured() {
		return a.emitLine(r)
	}
	for i := range r.Changes {
		change := &r.Changes[i]
		line := fmt.Sprintf("%s  %d  %s %s", r.Time.Local().Format(timeLayout), r.Index, change.Action(), subject(change, "/"))
		if r.By != "" {
			line += " by " + r.By
		}
		a.printf("%s\n", clip(clean(line), a.widthOrMore()))
		if change.Action() != "update" {
			continue
		}
		for _, f := range fieldChanges(change.Before, change.After) {
			a.printf("    %s\n", clip(clean(spec.RenderField(change.Kind, spec.Update, f)), a.widthOrMore()-4))
		}
	}
	return nil
}

// widthOrMore is the width of a line; without bound for wide output and in a pipe.
func (a *app) widthOrMore() int { return cmp.Or(a.limit(), math.MaxInt) }

func whyCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "why KIND/NAME", Short: "Explain the current state of an object", Example: "  debvisor why vm/web\n  debvisor why node/node2",
		Args: exactly("KIND/NAME"), ValidArgsFunction: a.completeReferences(),
		RunE: a.about(func(ctx context.Context, c *client.Client, r reference) error {
			why, err := a.lastKnown.allow(c).Why(ctx, r.kind.Name, r.tenant, r.name)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(why)
			}
			a.say(2, fmt.Sprintf("%s/%s: %s", why.Kind, why.Key, strings.TrimPrefix(why.Summary, why.Kind+" "+why.Key+": ")))
			a.printProblems(why.Conditions)
			for _, f := range why.Facts {
				by := ""
				if f.By != "" {
					by = " (" + f.By + ")"
				}
				at := ""
				if !f.Time.IsZero() {
					at = f.Time.Local().Format(timeLayout) + "  "
				}
				a.say(len(at)+4, "  "+at+f.Text+by)
			}
			a.showDecision(why.Decision)
			return nil
		}),
	}
}

// showDecision writes the nodes that a placement looked at.
func (a *app) showDecision(d *api.Decision) {
	if d == nil || len(d.Candidates) == 0 {
		return
	}
	t := table{titles: []string{"NODE", "ELIGIBLE", "SCORE", "REASONS"}, keep: []bool{false, true, true}, wrap: true}
	for _, c := range d.Candidates {
		score := "-"
		if c.Fits {
			score = fmt.Sprintf("%.2f", c.Score)
		}
		t.rows = append(t.rows, []string{c.Node, yesNo(c.Fits), score, strings.Join(c.Reasons, "; ")})
	}
	a.printf("\nplacement considered %d nodes:\n%s", d.Considered, t.render(a.limit()))
	if rest := d.Considered - len(d.Candidates); rest > 0 {
		a.printf("and %d more\n", rest)
	}
}

func historyCommand(a *app) *cobra.Command {
	var limit int
	var before uint64
	var parts bool
	cmd := &cobra.Command{
		Use: "history KIND/NAME", Short: "Show the change history of an object, newest first",
		Example: "  debvisor history vm/web\n  debvisor history vm/web -o json",
		Args:    exactly("KIND/NAME"), ValidArgsFunction: a.completeReferences(),
		RunE: a.about(func(ctx context.Context, c *client.Client, r reference) error {
			history := c.History
			if parts || !a.structured() {
				history = c.HistoryWithParts
			}
			list, err := history(ctx, r.kind.Name, r.tenant, r.name, before, limit)
			if err != nil {
				return err
			}
			if n := len(list); n > 0 && n >= cmp.Or(limit, recordsDefault) {
				last := list[n-1].Index
				if older, err := history(ctx, r.kind.Name, r.tenant, r.name, last, 1); err != nil || len(older) > 0 {
					defer a.notef("only the newest %d changes are shown; see older ones with --before %d", n, last)
				}
			}
			if a.structured() {
				return a.emit(items(list))
			}
			t := table{titles: []string{"INDEX", "TIME", "ACTION", "BY", "CHANGES"}, keep: []bool{true, true, true}}
			for _, h := range list {
				t.rows = append(t.rows, []string{fmt.Sprint(h.Index), h.Time.Local().Format(timeLayout), historyAction(r, &h),
					dash(h.By), historyCause(r, &h) + historyText(r.kind.Name, &h)})
			}
			a.printf("%s", t.render(a.limit()))
			return nil
		}),
	}
	cmd.Flags().IntVar(&limit, "limit", 0, fmt.Sprintf("show at most N changes (default %d)", recordsDefault))
	cmd.Flags().Uint64Var(&before, "before", 0, "show changes before this index")
	cmd.Flags().BoolVar(&parts, "parts", false, "list the changes of parts, e.g. a zone's records, in JSON too")
	return cmd
}

// historyAction tells a rename from the deletion and creation as which it is stored.
func historyAction(r reference, h *api.HistoryItem) string {
	if h.Action != "update" && h.Subject != nil && h.Subject.Kind == r.kind.Name && h.Subject.FormerName != "" {
		return api.ActionRename
	}
	return h.Action
}

// historyCause names the object that the request acted on, unless that is obvious.
func historyCause(r reference, h *api.HistoryItem) string {
	switch s := h.Subject; {
	case s == nil:
		return ""
	case s.FormerName != "":
		return fmt.Sprintf("%s %s renamed to %s: ", s.Kind, s.FormerName, s.Name)
	case s.Kind != r.kind.Name || s.Key != r.kind.Key(r.tenant, r.name):
		return "with " + objectText(s.Kind, s.Key) + ": "
	}
	return ""
}

func historyText(kind string, h *api.HistoryItem) string {
	if h.Action != "update" {
		return h.Op
	}
	var parts []string
	if h.Through != "" {
		parts = append(parts, "through "+h.Through)
	}
	for _, f := range fieldChanges(h.Before, h.After) {
		parts = append(parts, strings.TrimPrefix(spec.RenderField(kind, spec.Update, f), "~ "))
	}
	for _, c := range h.Parts {
		part := api.HistoryItem{Action: c.Action(), Op: c.Action() + "d", Before: c.Before, After: c.After}
		parts = append(parts, c.Kind+" "+c.Key+": "+historyText(c.Kind, &part))
	}
	if h.PartsMore > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", h.PartsMore))
	}
	return dash(strings.Join(parts, "; "))
}

func diffCommand(a *app) *cobra.Command {
	var from, to string
	cmd := &cobra.Command{
		Use: "diff KIND/NAME --from WHEN [--to WHEN]", Short: "Compare an object at two points in time",
		Long: `Compares an object at two points in time. WHEN is a log index, a timestamp
(2026-05-01T12:00:00Z) or a duration ago (2h). --to defaults to now.`,
		Example: "  debvisor diff vm/web --from 2h\n  debvisor diff vm/web --from 1200 --to 1300",
		Args:    exactly("KIND/NAME"), ValidArgsFunction: a.completeReferences(),
		RunE: a.about(func(ctx context.Context, c *client.Client, r reference) error {
			diff, err := c.Diff(ctx, r.kind.Name, r.tenant, r.name, pointArg(from), pointArg(to))
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(diff)
			}
			if len(diff.Fields) == 0 {
				a.printf("%s/%s: no difference between %d and %d\n", diff.Kind, clean(diff.Key), diff.From, diff.To)
				return nil
			}
			a.paint(colorUpdate, fmt.Sprintf("%s %s/%s between %d and %d", diff.Action, diff.Kind, diff.Key, diff.From, diff.To))
			for _, f := range diff.Fields {
				a.paint(fieldColor(f), "    "+spec.RenderField(diff.Kind, diff.Action, f))
			}
			return nil
		}),
	}
	cmd.Flags().StringVar(&from, "from", "", "start point: a log index, timestamp or duration ago")
	cmd.Flags().StringVar(&to, "to", "", "end point: a log index, timestamp or duration ago (default: now)")
	_ = cmd.MarkFlagRequired("from")
	return cmd
}

func fieldColor(f api.FieldChange) string {
	switch {
	case len(f.Before) == 0:
		return colorCreate
	case len(f.After) == 0:
		return colorDelete
	}
	return colorUpdate
}

func revertCommand(a *app) *cobra.Command {
	var to uint64
	var yes bool
	var ch change
	cmd := &cobra.Command{
		Use: "revert KIND/NAME --to INDEX", Short: "Revert an object to an earlier revision",
		Long: `Reverts the definition of an object to an earlier revision (log index). Deleted
disks are restored with their data if they are still in the trash. Otherwise
they are recreated without it, which the plan shows. To roll back the contents
of existing disks, use "debvisor vm snapshot revert". A secret gets its former
value back, which is kept as long as the trash is.

Revisions count all changes in the cluster; "debvisor history" lists those of an
object. Reverting to a revision before its creation deletes the object.`,
		Example: "  debvisor history vm/web\n  debvisor revert vm/web --to 1200 --plan\n  debvisor revert vm/web --to 1200",
		Args:    exactly("KIND/NAME"), ValidArgsFunction: a.completeReferences(),
		RunE: a.about(func(ctx context.Context, c *client.Client, r reference) error {
			if a.asking && !ch.plan && !yes {
				var plan api.Plan
				_, err := c.Revert(ctx, r.kind.Name, r.tenant, r.name, to, client.AsPlan(&plan))
				if err == nil && slices.ContainsFunc(plan.Changes, func(c api.Change) bool { return c.Action() == "delete" }) {
					if err := a.showPlan(&plan); err != nil {
						return err
					} else if ok, err := a.confirm("this deletes objects; continue?", true); err != nil || !ok {
						return err
					}
				}
			}
			var applied *api.Applied
			revert := func(o ...client.Option) (err error) {
				applied, err = c.Revert(ctx, r.kind.Name, r.tenant, r.name, to, o...)
				return err
			}
			planned, err := ch.do(a, revert)
			if err != nil || planned {
				return err
			}
			if len(applied.Lost) > 0 && !a.structured() {
				a.printf("%s/%s was reverted to revision %d, but some data could not be restored:\n", r.kind.Name, clean(r.name), to)
				for _, lost := range applied.Lost {
					a.say(2, "  "+lost)
				}
				return nil
			}
			if applied.Changed == 0 {
				return a.result(applied, "nothing to do: %s/%s already matches revision %d", r.kind.Name, clean(r.name), to)
			}
			if _, err := c.Diff(ctx, r.kind.Name, r.tenant, r.name, fmt.Sprint(to), ""); api.CodeOf(err) == api.CodeNotFound {
				return a.result(applied, "%s/%s was deleted, because it did not exist at revision %d", r.kind.Name, clean(r.name), to)
			}
			return a.result(applied, "%s/%s was reverted to revision %d", r.kind.Name, clean(r.name), to)
		}),
	}
	ch.flags(cmd)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before deleting objects")
	cmd.Flags().Uint64Var(&to, "to", 0, `revision to revert to; see the INDEX column of "debvisor history"`)
	_ = cmd.MarkFlagRequired("to")
	return cmd
}
