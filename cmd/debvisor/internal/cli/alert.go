package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// textColumn is a column that shows "-" for an empty value.
func textColumn[R any](title string, value func(*R) string) column[R] {
	return column[R]{title: title, value: func(_ *app, row *R) string { return dash(value(row)) }}
}

func wideColumn[R any](title string, value func(*R) string) column[R] {
	c := textColumn(title, value)
	c.wide = true
	return c
}

func keptColumn[R any](title string, value func(*R) string) column[R] {
	c := textColumn(title, value)
	c.keep = true
	return c
}

// showRows prints rows that are not objects of a kind.
func showRows[R any](a *app, many string, rows []R, columns ...column[R]) error {
	if a.structured() {
		return a.emit(items(rows))
	}
	a.printf("%s", (&noun[R]{many: many, columns: columns}).render(a, rows, false))
	return nil
}

func alerts() *noun[api.Alert] {
	n := nounOf[api.Alert](api.KindAlert, "alerts")
	n.details = alertDiagnosis
	n.columns = []column[api.Alert]{
		keptColumn("NAME", func(r *api.Alert) string { return r.Name }),
		keptColumn("STATE", alertState),
		wideColumn("SEVERITY", func(r *api.Alert) string { return r.Severity }),
		{title: "AGE", keep: true, value: func(a *app, r *api.Alert) string { return age(a.now(), r.StartedAt) }},
		textColumn("SUMMARY", func(r *api.Alert) string { return r.Summary }),
		wideColumn("METRIC", func(r *api.Alert) string { return r.Metric }),
		wideColumn("VALUE", func(r *api.Alert) string { return alertNumber(r.Value) }),
		wideColumn("THRESHOLD", func(r *api.Alert) string { return alertNumber(r.Threshold) }),
		wideColumn("STARTED", func(r *api.Alert) string { return timeOrNone(r.StartedAt) }),
		wideColumn("RESOLVED", func(r *api.Alert) string { return timeOrNone(r.ResolvedAt) }),
		wideColumn("ACKED BY", func(r *api.Alert) string { return r.AckedBy }),
		wideColumn("COMMENT", func(r *api.Alert) string { return r.Comment }),
		wideColumn("SENT TO", func(r *api.Alert) string {
			var to []string
			for _, d := range r.Deliveries {
				to = append(to, d.Receiver)
			}
			return strings.Join(slices.Compact(slices.Sorted(slices.Values(to))), ", ")
		}),
		wideColumn("LABELS", func(r *api.Alert) string { return labelText(r.Labels) }),
	}
	return n
}

func alertNumber(v *float64) string {
	if v == nil {
		return ""
	}
	return strconv.FormatFloat(*v, 'f', -1, 64)
}

func alertState(r *api.Alert) string {
	if r.State == api.AlertFiring && r.AckedBy != "" {
		return "acked"
	}
	return r.State
}

func alertCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{Use: "alert", Short: "Manage alerts, rules and receivers (email, Slack, webhook)",
		Example: "  debvisor alert list\n  debvisor alert ack NAME --comment \"looking into it\""}
	cmd.AddCommand(listAlertsCommand(a), alerts().showCommand(a), alertHistoryCommand(a), silenceCommand(a), testReceiverCommand(a),
		alertChangeCommand(a, "ack", "Acknowledge alerts to stop reminders and escalation", "acknowledged", (*client.Client).AckAlert),
		alertChangeCommand(a, "resolve", "Resolve alerts; they fire again if their condition holds", "resolved", (*client.Client).ResolveAlert),
		alertRuleCommand(a), alertRouteCommand(a), receiverCommand(a))
	return cmd
}

func firingAlerts(a *app) *noun[api.AlertStatus] {
	type row = api.AlertStatus
	n := &noun[row]{many: "firing alerts", watches: []string{api.KindAlert, api.KindSilence}, columns: []column[row]{
		keptColumn("NAME", func(r *row) string { return r.Name }),
		keptColumn("SEVERITY", func(r *row) string { return r.Severity }),
		keptColumn("STATE", func(r *row) string {
			return map[bool]string{true: "muted", false: alertState(&r.Alert)}[r.MutedBy != ""]
		}),
		keptColumn("AGE", func(r *row) string { return age(a.now(), r.StartedAt) }),
		textColumn("SUMMARY", func(r *row) string { return r.Summary }),
		wideColumn("METRIC", func(r *row) string { return r.Metric }),
		wideColumn("VALUE", func(r *row) string { return alertNumber(r.Value) }),
		wideColumn("THRESHOLD", func(r *row) string { return alertNumber(r.Threshold) }),
		wideColumn("MUTED BY", func(r *row) string { return r.MutedBy }),
		wideColumn("LABELS", func(r *row) string { return labelText(r.Labels) })}}
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[row], error) {
		status, err := c.Alerting(ctx, time.Time{})
		if err != nil {
			return nil, err
		}
		if status.Stale {
			a.notef("warning: the cluster has no leader, so this list is not up to date")
		}
		for _, f := range status.Failures {
			a.notef("warning: messages to receiver %s fail: %s", f.Name, clean(f.Error))
		}
		rows := slices.DeleteFunc(status.Firing, func(r row) bool { return !api.MatchLabels(r.Labels, o.Labels) })
		return &client.List[row]{Items: rows, Index: status.Index, Stale: status.Stale}, nil
	}
	return n
}

func listAlertsCommand(a *app) *cobra.Command {
	var s selection
	cmd := &cobra.Command{Use: "list", Aliases: []string{"ls"}, Short: "List the firing alerts", Args: exactly(),
		Example: "  debvisor alert list --watch\n  debvisor alert list -l severity=critical -o json"}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		n := firingAlerts(a)
		o, err := s.options(cmd, "")
		if err != nil {
			return err
		} else if s.watch {
			return n.watch(ctx, a, c, o)
		} else if s.everywhere {
			return n.listEverywhere(ctx, a, c, o)
		}
		list, err := n.list(ctx, c, o)
		if err != nil {
			return err
		}
		if err := showRows(a, n.many, list.Items, n.columns...); err != nil || !list.Stale {
			return err
		}
		return &exitError{status: statusUnavailable}
	})
	cmd.Flags().StringSliceVarP(&s.labels, "label", "l", nil, "list only alerts with this label, as key=value")
	cmd.Flags().BoolVarP(&s.watch, "watch", "w", false, "refresh the list whenever it changes")
	s.regionFlag(cmd)
	return cmd
}

func alertHistoryCommand(a *app) *cobra.Command {
	var labels []string
	var limit uint
	cmd := &cobra.Command{Use: "history", Short: "List firing and resolved alerts, newest first", Args: exactly(),
		Example: "  debvisor alert history\n  debvisor alert history -l rule=node-down -o wide"}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) error {
		match, err := parseLabelFilter(cmd, labels)
		if err != nil {
			return err
		}
		list, err := alerts().list(ctx, c, client.ListOptions{Labels: match})
		if err != nil {
			return err
		}
		slices.SortStableFunc(list.Items, func(x, y api.Alert) int { return cmp.Compare(y.Created, x.Created) })
		return showRows(a, "alerts", list.Items[:min(uint(len(list.Items)), limit)], alerts().columns...)
	})
	cmd.Flags().StringSliceVarP(&labels, "label", "l", nil, "list only alerts with this label, as key=value")
	cmd.Flags().UintVar(&limit, "limit", 50, "list at most N alerts")
	return cmd
}

func alertChangeCommand(a *app, verb, short, done string,
	do func(*client.Client, context.Context, string, string, ...client.Option) (*api.Alert, error)) *cobra.Command {
	var ch change
	var comment string
	cmd := &cobra.Command{Use: verb + " NAME...", Short: short, Example: "  debvisor alert " + verb + " node-down-1234",
		Args: atLeastOne("NAME"), ValidArgsFunction: a.completeArgs(alerts())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		return a.forEach(args, func(name string) error {
			var changed *api.Alert
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				changed, err = do(c, ctx, name, comment, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return a.result(changed, "alert %s %s", changed.Name, done)
		})
	})
	ch.flags(cmd)
	cmd.Flags().StringVar(&comment, "comment", "", "comment to store with the alert")
	return cmd
}

func testReceiverCommand(a *app) *cobra.Command {
	var f taskFlags
	cmd := &cobra.Command{Use: "test RECEIVER", Short: "Send a test message to a receiver", Example: "  debvisor alert test chat",
		Args: exactly("RECEIVER"), ValidArgsFunction: a.completeArgs(receivers())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		return f.run(ctx, a, c, "receiver "+clean(args[0])+" accepted the test message", func(o ...client.Option) (*api.Action, error) {
			return c.TestReceiver(ctx, args[0], o...)
		})
	})
	f.change.flags(cmd)
	f.flagsFor(cmd, 5*time.Minute)
	return cmd
}

func silences() *noun[api.Silence] {
	var renamed map[string][]string
	n := subNoun[api.Silence](api.KindSilence, "alert silence", "silences",
		textColumn("MATCH", func(s *api.Silence) string {
			if keys := renamed[s.Name]; len(keys) > 0 {
				return matchText(s.Match, s.Matchers) + " (now vm " + strings.Join(keys, ", ") + ")"
			}
			return matchText(s.Match, s.Matchers)
		}),
		wideColumn("START", func(s *api.Silence) string { return timeOrNone(s.Start) }),
		keptColumn("END", func(s *api.Silence) string { return timeOrNone(s.End) }),
		textColumn("REASON", func(s *api.Silence) string { return s.Reason }))
	plain := *n
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[api.Silence], error) {
		list, err := plain.list(ctx, c, o)
		if err == nil && o.At == 0 && !o.Stale {
			renamed, err = renamedSilencedVMs(ctx, c)
		}
		return list, err
	}
	n.get = func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*api.Silence, error) {
		s, err := plain.get(ctx, c, tenant, name, o)
		if err == nil && o.At == 0 && !o.Stale {
			renamed, err = renamedSilencedVMs(ctx, c)
		}
		return s, err
	}
	return n
}

func renamedSilencedVMs(ctx context.Context, c *client.Client) (map[string][]string, error) {
	alerting, err := c.Alerting(ctx, time.Time{})
	if err != nil {
		return nil, unlessUnreadable(err)
	}
	return alerting.RenamedVMs, nil
}

// period holds the flags --start and --for.
type period struct {
	start  string
	length time.Duration
}

func (p *period) flags(cmd *cobra.Command, length time.Duration) {
	cmd.Flags().StringVar(&p.start, "start", "", `start time, e.g. "2027-01-04 22:00" (default now)`)
	cmd.Flags().DurationVar(&p.length, "for", length, "duration, e.g. 30m or 2d")
}

func (p *period) times(a *app, cmd *cobra.Command) (start, end time.Time, err error) {
	if start, err = timeFlag(cmd, "start", p.start); err == nil && p.length < time.Second {
		err = usage(cmd, "--for is %v; it must be at least 1s", p.length)
	}
	if err != nil {
		return start, end, err
	}
	return start, cmp.Or(start, a.askTime(cmd.Context())).Add(p.length), nil
}

// timeFlag reads RFC 3339, or a local date with or without a time. An empty text is the zero time.
func timeFlag(cmd *cobra.Command, name, text string) (time.Time, error) {
	at, err := time.Parse(time.RFC3339, pointArg(text))
	if err != nil {
		at, err = time.ParseInLocation(time.DateOnly, text, time.Local)
	}
	if err != nil && text != "" {
		return at, usage(cmd, `--%s %q is not a time, e.g. "2027-01-04 22:00"`, name, text)
	}
	return at, nil
}

// putNew creates an object under a random name.
func putNew[T any, P object[T]](ctx context.Context, a *app, c *client.Client, ch *change, kind, prefix string, v *T) error {
	P(v).Head().Name = fmt.Sprintf("%s-%.6s", prefix, strings.ToLower(rand.Text()))
	return (&creation[T, P]{kind: kind}).make(ctx, a, c, ch, v)
}

func silenceCommand(a *app) *cobra.Command {
	var ch change
	var p period
	var s api.Silence
	n := silences()
	cmd := &cobra.Command{Use: "silence ALERT|KEY=VALUE...", Short: "Silence notifications for matching alerts temporarily",
		Long: "Silences an alert and its recurrences, or all alerts with the given labels.\n" +
			"Besides key=value, you can write key!=value, key=~regexp, key!~regexp,\n'key in (a,b)' and 'key not in (a,b)'.\n" +
			"Silenced alerts still fire, and are listed as muted.",
		Example: "  debvisor alert silence vm-down-1234 --for 1d\n  debvisor alert silence node=node2 --for 2h --reason \"new disks\"\n" +
			"  debvisor alert silence list",
		Args: atLeastOne("ALERT or KEY=VALUE"), ValidArgsFunction: a.completeNames(alerts())}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
		if len(args) == 1 && !strings.Contains(args[0], "=") && !matcherStart().MatchString(args[0]) {
			alert, err := alerts().get(ctx, c, "", args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			s.Match = map[string]string{"rule": alert.Rule}
			for key, value := range alert.Labels {
				if strings.Contains(","+strings.ToLower(alert.Subject), ","+key+"=") {
					s.Match[key] = value
				}
			}
		} else {
			s.Match, s.Matchers, err = parseMatchers(cmd, args)
			if err != nil {
				return err
			}
		}
		s.Start, s.End, err = p.times(a, cmd)
		if err != nil {
			return err
		}
		return putNew(ctx, a, c, &ch, api.KindSilence, "quiet", &s)
	})
	ch.flags(cmd)
	p.flags(cmd, 2*time.Hour)
	cmd.Flags().StringVar(&s.Reason, "reason", "", "reason for the silence")
	cmd.AddCommand(n.listCommand(a), n.showCommand(a), n.deleteCommand(a, ""))
	return cmd
}
