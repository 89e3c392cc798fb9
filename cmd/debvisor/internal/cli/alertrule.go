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

// subNoun is a noun below another command, such as "alert rule".
func subNoun[T any, P object[T]](kind, words, many string, columns ...column[T]) *noun[T] {
	n := nounOf[T, P](kind, many)
	n.word, n.columns = words, slices.Concat([]column[T]{nameColumn(n.head)}, columns, metaColumns(n.head)[1:])
	return n
}

// subCommand makes list, show, delete and create of such a noun. build completes the object after its flags were read.
func subCommand[T any, P object[T]](a *app, n *noun[T], v *T, example string, flags func(*cobra.Command),
	build func(*cobra.Command) error) *cobra.Command {
	create := createCommand(a, &creation[T, P]{kind: n.kind.Name, example: "  debvisor " + n.word + " create " + example, flags: flags,
		build: func(_ context.Context, cmd *cobra.Command, _ *client.Client) (*T, error) { return v, build(cmd) }})
	cmd := n.command(a, create, n.deleteCommand(a, ""))
	_, cmd.Use, _ = strings.Cut(n.word, " ")
	cmd.Short, create.Short = "Manage "+n.many, "Create "+withArticle(singular(n.many))
	return cmd
}

func alertRules() *noun[api.AlertRule] {
	n := subNoun[api.AlertRule](api.KindAlertRule, "alert rule", "alert rules",
		keptColumn("SEVERITY", (*api.AlertRule).Level),
		keptColumn("SOURCE", func(r *api.AlertRule) string { return map[bool]string{true: "built-in", false: "user"}[r.ID == ""] }),
		textColumn("CONDITION", conditionText),
		wideColumn("VMS", func(r *api.AlertRule) string { return labelText(r.VMs) }),
		wideColumn("DESCRIPTION", func(r *api.AlertRule) string { return r.Description }))
	list, get := n.list, n.get
	n.list = func(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[api.AlertRule], error) {
		rules, err := list(ctx, c, o)
		for _, b := range api.BuiltinAlertRules() {
			replaced := func(r api.AlertRule) bool { return r.Name == b.Name }
			if err == nil && len(o.Labels) == 0 && o.Search == "" && !slices.ContainsFunc(rules.Items, replaced) {
				rules.Items = append(rules.Items, b)
			}
		}
		return rules, err
	}
	n.get = func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*api.AlertRule, error) {
		rule, err := get(ctx, c, tenant, name, o)
		for _, b := range api.BuiltinAlertRules() {
			if b.Name == name && api.CodeOf(err) == api.CodeNotFound {
				return &b, nil
			}
		}
		return rule, err
	}
	return n
}

func conditionText(r *api.AlertRule) string {
	text := cmp.Or(r.Metric, r.Expr, r.Event)
	switch {
	case r.Disabled:
		return "disabled"
	case r.Above != nil:
		text += fmt.Sprint(" above ", *r.Above)
	case r.Below != nil:
		text += fmt.Sprint(" below ", *r.Below)
	case r.Anomaly:
		text += " unusual"
	case r.Absent:
		text += " absent"
	case r.FullWithin != 0:
		text += " full within " + api.TimeSpan(r.FullWithin)
	}
	if r.For != 0 {
		text += " for " + api.TimeSpan(r.For)
	}
	return text
}

func alertRuleCommand(a *app) *cobra.Command {
	var r api.AlertRule
	var vms []string
	var above, below, clearAt float64
	return subCommand(a, alertRules(), &r, "busy --metric vm_cpu_percent --above 90 --for 10m", func(cmd *cobra.Command) {
		f := cmd.Flags()
		f.Float64Var(&above, "above", 0, "fire above this value")
		f.BoolVar(&r.Absent, "absent", false, "fire while there is no data")
		f.BoolVar(&r.Anomaly, "anomaly", false, "fire while the metric is outside its learned range")
		f.Float64Var(&below, "below", 0, "fire below this value")
		f.Float64Var(&clearAt, "clear", 0, "resolve at this value instead of the threshold")
		f.BoolVar(&r.Disabled, "disabled", false, "disable the built-in rule of this name")
		f.StringVar(&r.Event, "event", "", "cluster event to watch, e.g. node_down")
		f.StringVar(&r.Expr, "expr", "", "PromQL expression")
		f.DurationVar(&r.For, "for", 0, "fire only after the condition has held this long, e.g. 10m")
		f.DurationVar(&r.FullWithin, "full-within", 0, "fire if the trend reaches capacity within this time")
		f.StringVar(&r.Metric, "metric", "", "metric to watch, e.g. vm_cpu_percent")
		f.StringVar(&r.Severity, "severity", "", "severity: info, warning or critical (default warning)")
		f.StringSliceVar(&vms, "vms", nil, "watch only VMs with this label, as key=value")
	}, func(cmd *cobra.Command) (err error) {
		r.Above, r.Below, r.Clear = given(cmd, "above", above), given(cmd, "below", below), given(cmd, "clear", clearAt)
		r.VMs, err = parseLabels(cmd, vms)
		return err
	})
}

// given is the value of a flag; nil: the user did not set it.
func given[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

func alertRouteCommand(a *app) *cobra.Command {
	var r api.AlertRoute
	var match []string
	var wait time.Duration
	to := func(s api.AlertEscalation) string {
		if s.Rotation != "" {
			s.To = append(slices.Clone(s.To), "on call in "+s.Rotation)
		}
		return strings.Join(s.To, ", ")
	}
	n := subNoun[api.AlertRoute](api.KindAlertRoute, "alert route", "alert routes",
		textColumn("MATCH", func(r *api.AlertRoute) string { return matchText(r.Match, r.Matchers) }),
		textColumn("TO", func(r *api.AlertRoute) string { return to(r.Steps()[0]) }),
		textColumn("ESCALATION", func(r *api.AlertRoute) string {
			var steps []string
			for _, e := range r.Escalations {
				steps = append(steps, "after "+api.TimeSpan(e.After)+": "+to(e))
			}
			return strings.Join(steps, "; ")
		}))
	return subCommand(a, n, &r, "all --to chat", func(cmd *cobra.Command) {
		f := cmd.Flags()
		f.StringSliceVar(&r.GroupBy, "group-by", nil, "labels that group alerts into one message (default rule)")
		f.DurationVar(&wait, "group-wait", api.GroupWaitDefault, "time to collect alerts into a group before sending")
		f.StringArrayVar(&match, "match", nil, matchHelp)
		f.DurationVar(&r.Repeat, "repeat", 0, "send again at this interval until acknowledged")
		f.StringVar(&r.Rotation, "rotation", "", "also notify the on-call user of this rotation")
		f.StringSliceVar(&r.To, "to", nil, "receivers to notify")
	}, func(cmd *cobra.Command) error {
		r.GroupWait = given(cmd, "group-wait", wait)
		return setRouteMatch(cmd, &r, match)
	})
}

func receivers() *noun[api.Receiver] {
	return subNoun[api.Receiver](api.KindReceiver, "alert receiver", "alert receivers",
		keptColumn("TYPE", func(r *api.Receiver) string { return r.Type }),
		textColumn("DESTINATION", func(r *api.Receiver) string {
			if r.URLSecret != "" {
				return cmp.Or(strings.Join(r.To, ", "), "in secret "+api.WrittenSecret(r.URLSecret))
			}
			return cmp.Or(strings.Join(r.To, ", "), r.URL, r.Plugin)
		}))
}

func receiverCommand(a *app) *cobra.Command {
	var r api.Receiver
	return subCommand(a, receivers(), &r, "chat --type slack --url-secret slack-url", func(cmd *cobra.Command) {
		f := cmd.Flags()
		f.StringVar(&r.From, "from", "", "sender email address")
		f.DurationVar(&r.Heartbeat, "heartbeat", 0, "also call a webhook at this interval")
		f.BoolVar(&r.Plaintext, "plaintext", false, "send mail without TLS")
		f.StringVar(&r.Plugin, "plugin", "", "plugin that delivers the messages; implies --type plugin")
		f.StringVar(&r.Secret, "credential", "", "name of the secret with the password, token or key")
		f.StringSliceVar(&r.To, "to", nil, "recipient email addresses")
		f.StringVar(&r.Type, "type", api.ReceiverWebhook, "receiver type: webhook, slack, teams, ntfy, pagerduty, alertmanager, mail or plugin")
		f.StringVar(&r.URL, "url", "", "URL to call, or smtp://HOST:PORT")
		f.StringVar(&r.URLSecret, "url-secret", "", "name of the secret that holds the URL")
		f.StringVar(&r.User, "user", "", "user name for SMTP or basic authentication")
	}, func(cmd *cobra.Command) error {
		if r.Plugin != "" && !cmd.Flags().Changed("type") {
			r.Type = api.ReceiverPlugin
		}
		r.Secret, r.URLSecret = api.SecretName(r.Secret), api.SecretName(r.URLSecret)
		return nil
	})
}
