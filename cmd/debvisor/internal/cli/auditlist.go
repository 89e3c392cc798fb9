package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// auditFlags choose records of the journal.
type auditFlags struct {
	search client.AuditSearch
	about  string
	last   int
	watch  bool
}

func auditListCommand(a *app) *cobra.Command {
	var f auditFlags
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List audit log records",
		Long: `Lists audit log records, oldest first. The log records every change with its
outcome, as well as denied requests and reads of sensitive data. --last N lists
the newest N records, in the same order.

--name finds the actions on an object, including its tasks and refused requests,
also after it was renamed or deleted.`,
		Example: "  debvisor audit list --last 20\n  debvisor audit list --since 2h --actor ada\n" +
			"  debvisor audit list --name payroll\n" +
			"  debvisor audit list --outcome refused --watch\n  debvisor audit list --object vm/web --verb console",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch set := cmd.Flags().Changed; {
			case set("last") && set("limit"):
				return usage(cmd, "--last and --limit cannot be used together")
			case set("last") && f.last < 1:
				return usage(cmd, "--last must be at least 1")
			case set("name") && f.search.Name == "":
				return emptyFlag(cmd, "name")
			case f.search.Limit < 0:
				return usage(cmd, "--limit must not be negative")
			}
			f.search.Since = pointArg(f.search.Since)
			if err := a.auditAbout(cmd, &f); err != nil {
				return err
			}
			c, err := a.client()
			if err != nil {
				return err
			}
			return a.listAudit(cmd.Context(), c, f)
		},
	}
	s := &f.search
	cmd.Flags().Uint64Var(&s.From, "after", 0, "show records after this index")
	cmd.Flags().IntVar(&s.Limit, "limit", 0, fmt.Sprintf("show only the oldest N records (default %d)", recordsDefault))
	cmd.Flags().IntVar(&f.last, "last", 0, "show only the newest N records")
	cmd.Flags().StringVar(&s.Since, "since", "", "show records since this time or duration ago, e.g. 2h")
	cmd.Flags().StringVar(&s.Actor, "actor", "", "filter by user or API key, e.g. user:ada, key:ci or ada")
	cmd.Flags().StringVar(&s.Verb, "verb", "", "filter by verb or operation, e.g. console, put or vm.put")
	cmd.Flags().StringVar(&f.about, "object", "", "filter by object, as KIND/NAME or KIND")
	cmd.Flags().StringVar(&s.Name, "name", "", "filter by the current or a former name of an object")
	cmd.Flags().StringVar(&s.Outcome, "outcome", "", "filter by outcome: done, refused, or an error code such as forbidden")
	cmd.Flags().StringVar(&s.RequestID, "request", "", "filter by request ID")
	cmd.Flags().StringVar(&s.Control, "control", "", "filter by compliance control, e.g. pci-dss:10.2.1.5")
	cmd.Flags().BoolVarP(&f.watch, "watch", "w", false, "keep running and show new records")
	_ = cmd.RegisterFlagCompletionFunc("outcome", cobra.FixedCompletions([]string{api.OutcomeDone, api.OutcomeRefused, string(api.CodeForbidden), string(api.CodeLimit), string(api.CodeConflict)}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("control", cobra.FixedCompletions(api.Controls(), cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// auditAbout takes --object apart.
func (a *app) auditAbout(cmd *cobra.Command, f *auditFlags) error {
	switch {
	case f.about == "":
	case strings.Contains(f.about, "/"):
		r, err := a.reference(cmd, f.about)
		if err != nil {
			return err
		}
		f.search.Kind, f.search.Object = r.kind.Name, r.kind.Key(r.tenant, r.name)
	default:
		f.search.Kind = f.about
	}
	if tenant, _ := api.SplitKey(f.search.Object); a.tenant != "" && tenant != a.tenant {
		return usage(cmd, "the audit log cannot be limited to a tenant; omit --tenant, or name one of its objects with --object KIND/NAME")
	}
	return nil
}

// listAudit shows the oldest or the newest records of a search. With watch it shows all that follow, too.
func (a *app) listAudit(ctx context.Context, c *client.Client, f auditFlags) (err error) {
	footer := ""
	if !a.structured() {
		footer = a.simulated(ctx, c)
	}
	var records []api.TaggedRecord
	more := false
	switch {
	case f.last > 0:
		records, f.search.From, err = lastAudit(ctx, c, f.search, f.last)
	case f.watch:
		f.search.From, err = auditPages(ctx, c, f.search, func(page []api.TaggedRecord) bool {
			records = page
			return len(page) == 0
		})
	default:
		records, more, err = firstAudit(ctx, c, f.search, cmp.Or(f.search.Limit, recordsDefault))
	}
	if err == nil {
		err = a.showAudit(records, true, f.watch, footer)
	}
	if err == nil && more {
		a.notef("only the oldest %d records are shown; continue with --after %d, or see the newest with --last N",
			len(records), records[len(records)-1].Index)
	}
	if err == nil && f.watch {
		err = a.followAudit(ctx, c, f.search)
	}
	return ignoreEnd(ctx, err)
}

// followAudit shows the records of a search as they are written, until ctx ends.
func (a *app) followAudit(ctx context.Context, c *client.Client, s client.AuditSearch) error {
	s.Since = "" // what follows is newer
	for {
		var failed, err error
		s.From, err = auditPages(ctx, c, s, func(page []api.TaggedRecord) bool {
			failed = a.showAudit(page, false, true, "")
			return failed == nil
		})
		if err = cmp.Or(err, failed); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(auditEvery):
		}
	}
}

func (a *app) showAudit(records []api.TaggedRecord, first, watch bool, footer string) error {
	switch {
	case a.structured() && !watch:
		return a.emit(items(records))
	case a.structured():
		for i := range records {
			if err := a.emitLine(&records[i]); err != nil {
				return err
			}
		}
	case first:
		a.printf("%s", a.auditTable(records, watch)+footer)
	case len(records) > 0:
		_, rows, _ := strings.Cut(a.auditTable(records, watch), "\n")
		a.printf("%s", rows)
	}
	return nil
}

func (a *app) auditTable(records []api.TaggedRecord, watch bool) string {
	t := table{titles: []string{"INDEX", "TIME", "OP", "BY", "OBJECT", "OUTCOME"}, keep: []bool{true, true}}
	row := func(index uint64, at time.Time, op, by, object, outcome string) {
		cells := []string{fmt.Sprint(index), at.Local().Format(timeLayout), op, dash(by), dash(object), outcome}
		t.rows = append(t.rows, cells)
	}
	for i := range records {
		r := &records[i]
		if r.Access == nil {
			row(r.Index, r.Time, r.Op, r.By, subjectsText(r), auditOutcome(r))
			continue
		}
		for j := range r.Access.Items {
			d := &r.Access.Items[j]
			row(r.Index, d.Time, d.Kind+"."+d.Action(), d.By, objectText(d.Kind, d.Object), accessOutcome(d))
		}
		for _, s := range r.Access.Strangers {
			row(r.Index, r.Time, s.Class, "unauthenticated", "", fmt.Sprintf("refused, %d times", s.Count))
		}
		if n := r.Access.Dropped; n > 0 {
			row(r.Index, r.Time, "dropped", r.By, "", fmt.Sprintf("%d records over the limit", n))
		}
	}
	for _, cells := range t.rows {
		for i, width := range []int{6, 0, 18, 14, 20} {
			if watch { // its rows come one by one
				cells[i] = fmt.Sprintf("%-*s", width, cells[i])
			}
		}
	}
	return t.render(a.limit())
}

func subjectsText(r *api.TaggedRecord) string {
	if len(r.Subjects) == 0 {
		return ""
	}
	text := objectText(r.Subjects[0].Kind, r.Subjects[0].Key)
	if others := len(r.Subjects) - 1 + r.SubjectsMore; others > 0 {
		text += fmt.Sprintf(" +%d", others)
	}
	return text
}

func accessOutcome(d *api.Access) string {
	out := cmp.Or(string(d.Code), "allowed")
	if d.Count > 1 {
		out += fmt.Sprintf(", %d times", d.Count)
	}
	return out
}

func auditOutcome(r *api.TaggedRecord) string {
	if r.Code != "" {
		if r.Message == "" || len(r.Subjects) > 0 {
			return string(r.Code)
		}
		return string(r.Code) + ": " + r.Message
	}
	if len(r.Subjects) == 0 || r.Access != nil {
		return api.OutcomeDone
	}
	switch s := r.Subjects[0]; {
	case s.Task != "":
		return "task " + s.Task
	case s.FormerName != "":
		return "renamed from " + s.FormerName
	case s.Action != "":
		return s.Action + "d"
	}
	return api.OutcomeDone
}

func auditShowCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show REQUEST-ID|INDEX", Short: "Show the audit records and changes of a request",
		Example: "  debvisor audit show 1207\n  debvisor audit show 5WZKRM4RTBYXH7XSNSEXAMPLE",
		Args:    exactly("REQUEST-ID"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			records, err := c.AuditRecords(ctx, args[0])
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(items(records))
			}
			for i := range records {
				a.showAuditRecord(&records[i])
			}
			return nil
		}),
	}
}

// originText tells where a change came from and why it was allowed.
func originText(o *api.Origin) string {
	text := "requested from " + dash(o.From)
	if len(o.Roles) > 0 {
		text += " as " + strings.Join(o.Roles, ", ")
	}
	if o.Rule != "" {
		text += ", allowed by rule " + o.Rule
	}
	return text
}

// showAuditRecord writes one record with all that it tells.
func (a *app) showAuditRecord(r *api.TaggedRecord) {
	a.say(2, fmt.Sprintf("record %d at %s: %s by %s, %s", r.Index, r.Time.Local().Format(timeLayout), r.Op, dash(r.By), auditOutcome(r)))
	if r.Code != "" && len(r.Subjects) > 0 {
		a.say(2, "refused at "+r.Message)
	} else if object := subjectsText(r); object != "" && r.Access == nil {
		a.say(2, "object "+object)
	}
	if r.RequestID != "" {
		a.say(2, "request "+r.RequestID)
	}
	if o := r.Origin; o != nil {
		a.say(2, originText(o))
	}
	if len(r.Controls) > 0 {
		a.say(2, "evidence for "+strings.Join(r.Controls, ", "))
	}
	for i := range r.Changes {
		a.showChange(&r.Changes[i])
	}
	if r.Access != nil {
		for i := range r.Access.Items {
			d := &r.Access.Items[i]
			a.say(2, fmt.Sprintf("%s: %s from %s requested %s %s, %s (%s)", d.Time.Local().Format(timeLayout), dash(d.By), dash(d.From),
				d.Action(), strings.TrimSpace(d.Kind+" "+d.Object), accessOutcome(d), ruleText(d)))
		}
	}
	a.say(2, "hash "+r.Hash.String())
}

func ruleText(d *api.Access) string {
	if d.Rule != "" {
		return "rule " + d.Rule
	}
	return d.Reason
}

// deniedPatience is how long why-denied waits for the news of a refusal that
// another node has not told yet, and deniedPause how often it asks.
const (
	deniedPatience = 4 * time.Second
	deniedPause    = 500 * time.Millisecond
)

func whyDeniedCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "why-denied REQUEST-ID", Short: "Show why a request was denied, and which roles would allow it",
		Long: `Shows the rule that denied a request, or that no rule allowed it, and the roles
that would allow it. Errors and API responses include the request ID. You can
look up your own requests; other requests require access to the audit log.`,
		Example: "  debvisor why-denied 5WZKRM4RTBYXH7XSNSEXAMPLE",
		Args:    exactly("REQUEST-ID"),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			d, err := c.WhyDenied(ctx, args[0])
			for began := a.now(); api.CodeOf(err) == api.CodeNotFound && a.now().Sub(began) < deniedPatience; {
				select {
				case <-ctx.Done():
					return err
				case <-time.After(deniedPause):
				}
				d, err = c.WhyDenied(ctx, args[0])
			}
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(d)
			}
			a.say(2, d.Summary)
			a.say(2, fmt.Sprintf("requested at %s from %s, handled by %s", d.Time.Local().Format(timeLayout), dash(d.From), dash(d.Node)))
			if len(d.Roles) > 0 {
				a.say(2, "effective roles: "+strings.Join(d.Roles, ", "))
			}
			if len(d.Allowed) > 0 {
				needed := "roles that would allow it: " + strings.Join(d.Allowed, ", ")
				if d.Owner != "" {
					needed += fmt.Sprintf(" (both the key and its owner, %s, need one of them)", clean(d.Owner))
				}
				a.say(2, needed)
			}
			return nil
		}),
	}
}
