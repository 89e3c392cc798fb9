package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/api/spec"
)

// settable describes the commands "set" and, where the noun lacks it, "create". Their flags are the attributes of the kind's
// HCL block.
type settable struct {
	noun, what  string // e.g. "alert rule", "an alert rule"
	set, create string // arguments of the examples
	// One "ATTRIBUTE[:FLAG] HELP" per line. Attributes that have a flag of the same name in "create" need no line, and those
	// without any help get no flag.
	flags string
}

// settingFlag is a flag that changes an object. values is nil unless the flag was given.
type settingFlag struct {
	name string
	edit func(o api.Object, values []string) (api.Object, error)
}

// addSettings adds the commands of s below root.
func addSettings[T any, P object[T]](a *app, root *cobra.Command, kind string, s settable) {
	parent, _, _ := root.Find(strings.Fields(s.noun)) // tests cover every noun
	n := nounOf[T, P](kind, "")
	create, _, _ := parent.Find([]string{"create"})
	for verb, example := range map[string]string{"set": s.set, "create": s.create} {
		if example == "" {
			continue
		}
		cmd := &cobra.Command{Use: verb + " NAME", Short: "Create " + s.what, Args: exactly("NAME"),
			Example: "  debvisor " + s.noun + " " + verb + " " + example, ValidArgsFunction: cobra.NoFileCompletions}
		if verb == "set" {
			cmd.Short, cmd.ValidArgsFunction = "Change the settings of "+s.what, a.completeArgs(n)
			cmd.Long = cmd.Short + ".\n\nOnly the given settings change. A list replaces the whole list, and an empty\nvalue restores the default."
		}
		if kind == api.KindConfig {
			cmd.Use, cmd.Args, cmd.ValidArgsFunction = verb, exactly(), cobra.NoFileCompletions
		}
		var ch change
		ch.flags(cmd)
		flags := s.register(a, cmd, create, kind)
		cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
			return putSettings[T, P](ctx, a, c, cmd, &ch, n.kind, append(args, api.ConfigName)[0], flags)
		})
		parent.AddCommand(cmd)
	}
}

func putSettings[T any, P object[T]](ctx context.Context, a *app, c *client.Client, cmd *cobra.Command, ch *change, kind api.Kind,
	name string, flags []settingFlag) (err error) {
	all, v, done := client.Resource[T, P](c, kind.Name), new(T), "created"
	P(v).Head().Name, P(v).Head().Tenant = name, a.scope(kind)
	flags = slices.DeleteFunc(slices.Clone(flags), func(f settingFlag) bool { return !cmd.Flags().Changed(f.name) })
	if cmd.Name() == "set" {
		if done = "updated"; len(flags) == 0 {
			return usage(cmd, "no setting was given")
		}
		if v, _, err = all.Get(ctx, a.scope(kind), name, client.ReadOptions{}); err != nil {
			return err
		}
	}
	if policy, ok := any(v).(*api.BackupPolicy); ok {
		clearAlternatives(cmd, policy)
	}
	for _, f := range flags {
		values, err := cmd.Flags().GetStringArray(f.name)
		if flag := cmd.Flags().Lookup(f.name); err != nil {
			values = []string{flag.Value.String()}
		} else if len(values) == 0 {
			values = []string{""}
		}
		edited, err := f.edit(P(v), values)
		if err != nil {
			return &usageError{err: fmt.Errorf("--%s: %w", f.name, err)}
		}
		v, _ = edited.(P)
	}
	input.Normalize(P(v))
	if err := P(v).Validate(); err != nil {
		return withFlagNames(api.AsError(err), cmd).OnMissing(kind.Name, kind.Key(a.scope(kind), name))
	}
	if warnsOnSave(kind.Name) {
		ch.warn(a, func(o ...client.Option) error {
			_, err := all.Put(ctx, v, o...)
			return err
		})
	}
	planned, err := ch.edit(a, func(o ...client.Option) error {
		stored, err := all.Put(ctx, v, o...)
		v = cmp.Or(stored, v)
		return err
	})
	if err != nil || planned {
		return err
	}
	if set := P(v).Head().Labels[api.ManagedLabel]; set != "" {
		a.notef("the files of set %s declare this object: change them too, or the next apply reverts this", clean(set))
	}
	if kind.Name == api.KindConfig {
		name = "settings"
	}
	return a.result(v, "%s %s %s", cmd.Parent().Name(), clean(name), done)
}

// register declares the flags of cmd. create is the noun's own create command, whose help texts are reused.
func (s *settable) register(a *app, cmd, create *cobra.Command, kind string) []settingFlag {
	names, helps := map[string]string{}, map[string]string{"description": "description of the " + withoutArticle(s.what)}
	for line := range strings.Lines(strings.TrimSpace(s.flags)) {
		attribute, help, _ := strings.Cut(strings.TrimSpace(line), " ")
		path, name, _ := strings.Cut(attribute, ":")
		names[path], helps[path] = name, help
	}
	cmd.Flags().StringArrayP("label", "l", nil, "set a label, as key=value, or remove it, as key=; may be repeated")
	flags := []settingFlag{{"label", func(o api.Object, values []string) (api.Object, error) {
		return o, editLabels(cmd, o.Head(), strings.Split(strings.Join(values, ","), ","))
	}}}
	for _, setting := range spec.Settings(kind) {
		name, help := cmp.Or(names[setting.Path], strings.NewReplacer("_", "-", ".", "-").Replace(setting.Path)), helps[setting.Path]
		if own := create.LocalNonPersistentFlags().Lookup(name); own != nil && help == "" && !setting.Block {
			help = own.Usage
		}
		switch {
		case help == "" || name == "region":
			continue
		case setting.Boolean:
			cmd.Flags().Bool(name, false, help)
		case setting.List:
			cmd.Flags().StringArray(name, nil, help)
		default:
			cmd.Flags().String(name, "", help)
		}
		flags = append(flags, settingFlag{name, func(o api.Object, values []string) (_ api.Object, err error) {
			if route, ok := o.(*api.AlertRoute); ok && name == "match" {
				return route, setRouteMatch(cmd, route, values)
			}
			if strings.HasSuffix(name, "ca-file") && values[0] != "" {
				if values[0], err = a.readDocument(name, values[0]); err != nil {
					return nil, err
				}
			}
			if _, err := strconv.ParseUint(values[0], 10, 24); err == nil && setting.Size() && values[0] != "0" {
				return nil, fmt.Errorf("%s needs a unit, e.g. %[1]sMiB", values[0])
			}
			return setting.Edit(kind, o, values, false)
		}})
		if setting.Block && cmd.Name() == "set" {
			cmd.Flags().StringArray("add-"+name, nil, "like --"+name+", but keeps the existing ones")
			flags = append(flags, settingFlag{"add-" + name, func(o api.Object, values []string) (api.Object, error) {
				return setting.Edit(kind, o, values, true)
			}})
		}
	}
	if kind == api.KindFirewall {
		flags = append(flags, firewallRuleFlags(a, cmd)...)
	}
	return flags
}

// withFlagNames renames the fields whose flags are called otherwise.
func withFlagNames(e *api.Error, cmd *cobra.Command) *api.Error {
	flags := map[string]string{"secret": "password-secret", "grants": "grant", "rules": "rule", "subnets": "subnet", "ca": "ca-file",
		"ports": "port"}
	e = e.Reworded()
	for _, one := range append([]*api.Error{e}, e.Details...) {
		if name := flags[one.Field]; cmd.Flags().Lookup(name) != nil {
			one.Field = name
		}
	}
	return e
}

// clearAlternatives lets a flag replace the setting that excludes it.
func clearAlternatives(cmd *cobra.Command, p *api.BackupPolicy) {
	if cmd.Flags().Changed("every") || cmd.Flags().Changed("cron") {
		p.Every, p.Cron = 0, ""
	}
	if cmd.Flags().Changed("vms") || cmd.Flags().Changed("all-vms") {
		p.VMs, p.AllVMs = nil, false
	}
}

// showClusterCommand shows what "cluster set" changes.
func showClusterCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Aliases: []string{"config"}, Short: "Show the cluster's settings", Example: "  debvisor cluster show", Args: exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			stored, _, err := client.Resource[api.Config](c, api.KindConfig).Get(ctx, "", api.ConfigName, client.ReadOptions{})
			if err != nil {
				return err
			}
			config, retention := stored.WithDefaults(), stored.TrashFor()
			config.TrashRetention = &retention
			text, err := spec.Format(api.KindConfig, &config)
			if err != nil {
				return err
			}
			return a.result(config, "%s", strings.TrimSpace(string(text)))
		}),
	}
}

func withoutArticle(text string) string {
	_, rest, _ := strings.Cut(text, " ")
	return rest
}

// editLabels applies KEY=VALUE pairs. An empty value removes the label.
func editLabels(cmd *cobra.Command, head *api.Meta, pairs []string) error {
	labels, err := parseLabels(cmd, pairs)
	if head.Labels == nil {
		head.Labels = map[string]string{}
	}
	maps.Copy(head.Labels, labels)
	maps.DeleteFunc(head.Labels, func(key, _ string) bool { value, given := labels[key]; return given && value == "" })
	return err
}

// firewallRuleFlags replace, add and remove the rules of each direction.
func firewallRuleFlags(a *app, cmd *cobra.Command) (flags []settingFlag) {
	for _, direction := range []string{api.Ingress, api.Egress} {
		for _, op := range []struct{ prefix, help string }{
			{"", "replace all %s rules, e.g. with tcp/80,443@10.0.0.0/8; may be repeated"},
			{"remove-", `remove an %s rule, written as "firewall show" prints it; may be repeated`},
			{"add-", "add an %s rule; may be repeated"},
		} {
			cmd.Flags().StringArray(op.prefix+direction, nil, fmt.Sprintf(op.help, direction))
			flags = append(flags, settingFlag{op.prefix + direction, func(o api.Object, values []string) (api.Object, error) {
				f, _ := o.(*api.Firewall)
				open := func() bool { return ruleTexts(f, api.Egress, "") == "" }
				was := open()
				err := editRules(f, op.prefix, direction, values)
				if err == nil && was && !open() {
					a.notef("with its first egress rule, the firewall blocks all other outbound traffic")
				} else if err == nil && !was && open() {
					a.notef("without egress rules, the firewall allows all outbound traffic")
				}
				return f, err
			}})
		}
	}
	return flags
}

func editRules(f *api.Firewall, op, direction string, texts []string) error {
	var given api.Firewall
	for _, text := range texts {
		if text != "" {
			given.Rules = append(given.Rules, parseRule(direction, text))
		}
	}
	input.Normalize(&given)
	if op == "" {
		f.Rules = slices.DeleteFunc(f.Rules, func(r api.FirewallRule) bool { return r.Direction == direction })
	}
	for _, rule := range given.Rules {
		at := slices.IndexFunc(f.Rules, func(r api.FirewallRule) bool { return r.Direction == direction && formatRule(&r) == formatRule(&rule) })
		switch remove := op == "remove-"; {
		case remove && at < 0:
			return fmt.Errorf("there is no rule %s (rules: %s)", formatRule(&rule), ruleTexts(f, direction, "none"))
		case remove:
			f.Rules = slices.Delete(f.Rules, at, at+1)
		case at < 0:
			f.Rules = append(f.Rules, rule)
		}
	}
	return nil
}
