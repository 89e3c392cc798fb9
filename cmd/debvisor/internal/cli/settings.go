package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/client/hiddenvalue"
)

// settable has the optional texts of a kind's generated commands. The flags of "create" and "set" are the attributes of the
// kind's HCL block.
type settable struct {
	noun, what  string // e.g. "alert rule", "an alert rule"; default: the name of the kind
	set, create string // arguments of the examples
	// One "ATTRIBUTE[:FLAG] HELP" per line. Without HELP, a flag has that of the hand-written "create", or else a generated
	// one. The FLAG "-" omits the attribute, and ATTRIBUTE-file reads its value from a file.
	flags string
}

// settingFlag is a flag that changes an object. values is nil unless the flag was given.
type settingFlag struct {
	name string
	edit func(o api.Object, values []string) (api.Object, error)
}

// saveFunc stores an object at the revision that it names, or shows the plan.
type saveFunc func(ctx context.Context, c *client.Client, object api.Object) error

// command generates "create" or "set". Flags that helpFrom also has get its help texts.
func (s *settable) command(a *app, n *noun[anyObject], verb string, helpFrom *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: verb + " NAME", Short: "Create " + s.what, Args: exactly("NAME"), ValidArgsFunction: cobra.NoFileCompletions}
	example := s.create
	if verb == "set" {
		example = s.set
		cmd.Short = "Change the settings of " + s.what
		cmd.Long = cmd.Short + ".\n\nOnly the given settings change. A list replaces the whole list, and an empty\n" +
			"value restores the default. A filter is removed with --clear-filter."
		cmd.ValidArgsFunction = a.completeArgs(n)
	}
	cmd.Example = "  debvisor " + s.noun + " " + verb + " " + cmp.Or(example, "NAME --label env=test --plan")
	save := a.saver(cmd, n.kind)
	flags := s.register(a, cmd, helpFrom, n.kind.Name)
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		given := slices.DeleteFunc(slices.Clone(flags), func(f settingFlag) bool { return !cmd.Flags().Changed(f.name) })
		if verb == "set" && len(given) == 0 {
			return usage(cmd, "no setting was given")
		}
		object, err := a.objectToEdit(ctx, c, n, verb, args[0])
		if err != nil {
			return err
		}
		object, err = applySettingFlags(cmd, object, given)
		if err != nil {
			return err
		}
		input.Normalize(object)
		if err := validateEdited(n.kind.Name, object); err != nil {
			return api.AsError(err).OnMissing(n.kind.Name, n.kind.Key(a.scope(n.kind), args[0]))
		}
		return save(ctx, c, object)
	})
	return cmd
}

// validateEdited leaves an object to the server if that has hidden some of its values.
func validateEdited(kind string, o api.Object) error {
	if hiddenvalue.In(kind, o) {
		return nil
	}
	return o.Validate()
}

func (a *app) objectToEdit(ctx context.Context, c *client.Client, n *noun[anyObject], verb, name string) (api.Object, error) {
	if verb == "create" {
		object := n.kind.New()
		*object.Head() = api.Meta{Name: name, Tenant: a.scope(n.kind)}
		return object, nil
	}
	stored, err := n.get(ctx, c, a.scope(n.kind), name, client.ReadOptions{})
	if api.CodeOf(err) == api.CodeNotFound {
		return builtinToEdit(ctx, c, n.kind.Name, name, err)
	}
	if err != nil {
		return nil, err
	}
	return stored.typed(n.kind)
}

// builtinToEdit returns a built-in object, or else notFound. It has no revision, so saving it creates the object that replaces it.
func builtinToEdit(ctx context.Context, c *client.Client, kind, name string, notFound error) (api.Object, error) {
	switch kind {
	case api.KindAlertRule:
		return alertRules().get(ctx, c, "", name, client.ReadOptions{})
	case api.KindRunbook:
		book, err := runbooks().get(ctx, c, "", name, client.ReadOptions{})
		if err != nil {
			return nil, err
		}
		return &book.Runbook, nil
	}
	return nil, notFound
}

func applySettingFlags(cmd *cobra.Command, object api.Object, given []settingFlag) (api.Object, error) {
	if policy, ok := object.(*api.BackupPolicy); ok {
		clearAlternatives(cmd, policy)
	}
	for _, f := range given {
		values, err := cmd.Flags().GetStringArray(f.name)
		if flag := cmd.Flags().Lookup(f.name); err != nil {
			values = []string{flag.Value.String()}
		} else if len(values) == 0 {
			values = []string{""}
		}
		object, err = f.edit(object, values)
		if err != nil {
			return nil, &usageError{err: fmt.Errorf("--%s: %w", f.name, err)}
		}
	}
	return object, nil
}

// saver adds the flags of a change to cmd, and returns the function that follows them.
func (a *app) saver(cmd *cobra.Command, kind api.Kind) saveFunc {
	if kind.Name == api.KindHostNetwork {
		return a.hostNetworkSaver(cmd)
	}
	var ch change
	ch.flags(cmd)
	return func(ctx context.Context, c *client.Client, object api.Object) error {
		row, err := untyped(object)
		if err != nil {
			return err
		}
		put := func(o ...client.Option) error {
			stored, err := client.Resource[anyObject](c, kind.Name).Put(ctx, row, o...)
			row = cmp.Or(stored, row)
			return err
		}
		planned, err := ch.edit(a, put)
		if err != nil || planned {
			return err
		}
		if set := row.Labels[api.ManagedLabel]; set != "" && !isSingleton(kind) {
			a.notef("the files of set %s declare this object: change them too, or the next apply reverts this", clean(set))
		}
		subject := cmd.Parent().Name() + " " + clean(row.Name)
		if isSingleton(kind) {
			subject = strings.TrimSuffix(shortPath(cmd.Parent()), " config") + " settings"
		}
		if cmd.Name() == "create" {
			return a.result(row, "%s created%s", subject, allocatedText(kind, object, row))
		}
		return a.result(row, "%s updated%s", subject, allocatedText(kind, object, row))
	}
}

// register declares the flags of cmd.
func (s *settable) register(a *app, cmd, helpFrom *cobra.Command, kind string) []settingFlag {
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
		name := cmp.Or(names[setting.Path], settingFlagName(kind, setting))
		syntax := setting.Syntax()
		if name == "-" || syntax == "" {
			continue
		}
		help := helps[setting.Path]
		if own := helpFrom.Flags().Lookup(name); own != nil && help == "" && !setting.Block {
			help = own.Usage
		}
		if help == "" {
			help = "set " + setting.Path + " to " + syntax
		}
		switch {
		case setting.Boolean:
			cmd.Flags().Bool(name, false, help)
		case setting.List:
			cmd.Flags().StringArray(name, nil, help)
		default:
			cmd.Flags().String(name, "", help)
		}
		setsAttribute(cmd, name, setting.Path)
		flags = append(flags, settingFlag{name, func(o api.Object, values []string) (api.Object, error) {
			if route, ok := o.(*api.AlertRoute); ok && name == "match" {
				return route, setRouteMatch(cmd, route, values)
			}
			return a.editSetting(kind, o, setting, name, values)
		}})
		if setting.Block && cmd.Name() == "set" {
			cmd.Flags().StringArray("add-"+name, nil, "like --"+name+", but keeps the existing ones")
			setsAttribute(cmd, "add-"+name, setting.Path)
			flags = append(flags, settingFlag{"add-" + name, func(o api.Object, values []string) (api.Object, error) {
				edited, err := setting.Edit(kind, o, values, true)
				if provider, ok := edited.(*api.LDAPProvider); ok {
					moveCatchAllGrantLast(provider)
				}
				return edited, err
			}})
		}
	}
	if kind == api.KindFirewall {
		flags = append(flags, firewallRuleFlags(a, cmd)...)
	}
	return flags
}

// moveCatchAllGrantLast makes room for an added grant, because none may follow the one for all users.
func moveCatchAllGrantLast(p *api.LDAPProvider) {
	at := slices.IndexFunc(p.Grants, func(g api.LDAPGrant) bool { return g.Group == api.LDAPEveryone })
	if at >= 0 {
		p.Grants = slices.Concat(p.Grants[:at], p.Grants[at+1:], p.Grants[at:at+1])
	}
}

// reservedFlags mean the same in every command, so no attribute gets their names.
var reservedFlags = []string{"addr", "help", "label", "out", "output", "plan", "region", "request-id", "tenant"}

func settingFlagName(kind string, setting spec.Setting) string {
	name := hyphenated(setting.Path)
	switch {
	case slices.Contains(reservedFlags, name):
		return hyphenated(kind) + "-" + name
	case setting.NamesSecret(): // so that nobody passes the secret's value
		return strings.TrimPrefix(strings.TrimSuffix("-"+name, "-secret")+"-secret-name", "-")
	}
	return name
}

func (a *app) editSetting(kind string, o api.Object, setting spec.Setting, flag string, values []string) (api.Object, error) {
	if flag == hyphenated(setting.Path)+"-file" && values[0] != "" {
		text, err := a.readDocument(flag, values[0])
		if err != nil {
			return nil, err
		}
		if line := strings.TrimSpace(text); !strings.Contains(line, "\n") {
			text = line
		}
		values = []string{text}
	}
	if _, err := strconv.ParseUint(values[0], 10, 24); err == nil && setting.Size() && values[0] != "0" {
		return nil, fmt.Errorf("%s needs a unit, e.g. %[1]sMiB", values[0])
	}
	if setting.Size() && kind == api.KindVolume && strings.HasPrefix(values[0], "+") {
		return nil, errors.New("takes the new size; to add to the size, run: debvisor volume grow NAME --size SIZE")
	}
	edited, err := setting.Edit(kind, o, values, false)
	if _, isTime := errors.AsType[*time.ParseError](err); !isTime || setting.Block {
		return edited, err
	}
	edited, err = setting.Edit(kind, o, []string{pointArg(values[0])}, false)
	if err != nil {
		return nil, fmt.Errorf(`invalid time %q (allowed: e.g. "2027-01-31 22:00", or RFC 3339)`, values[0])
	}
	return edited, nil
}

// clearAlternatives lets a flag replace the setting that excludes it.
func clearAlternatives(cmd *cobra.Command, p *api.BackupPolicy) {
	if cmd.Flags().Changed("every") || cmd.Flags().Changed("cron") {
		p.Every, p.Cron = 0, ""
	}
	if cmd.Flags().Changed("vms") || cmd.Flags().Changed("all-vms") || cmd.Flags().Changed("vm-names") {
		p.VMs, p.AllVMs = nil, false
		p.VMNames = nil
		p.VMIDs = nil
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
			if config.PeerLeases == nil { // the default depends on the cluster version
				status, err := c.Status(ctx)
				if err != nil {
					return err
				}
				config.PeerLeases = new(status.ClusterVersion >= fsm.Version7)
			}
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
