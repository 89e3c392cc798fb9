package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// anyObject is an object of any kind. It keeps the JSON that it was decoded from.
type anyObject struct {
	api.Meta
	raw json.RawMessage
}

// Validate implements api.Object. Only the result of typed has rules.
func (*anyObject) Validate() error { return nil }

// MarshalJSON implements json.Marshaler.
func (o anyObject) MarshalJSON() ([]byte, error) { return o.raw, nil }

// UnmarshalJSON implements json.Unmarshaler.
func (o *anyObject) UnmarshalJSON(raw []byte) error {
	o.raw = slices.Clone(raw)
	return json.Unmarshal(raw, &o.Meta)
}

func (o *anyObject) typed(kind api.Kind) (api.Object, error) {
	object := kind.New()
	return object, json.Unmarshal(o.raw, object)
}

func untyped(object api.Object) (*anyObject, error) {
	raw, err := json.Marshal(object)
	return &anyObject{Meta: *object.Head(), raw: raw}, err
}

// isSingleton reports whether a kind holds settings in one object, named api.ConfigName.
func isSingleton(kind api.Kind) bool { return kind.Plural == kind.Name }

func hyphenated(name string) string {
	return strings.ReplaceAll(strings.ReplaceAll(name, "_", "-"), ".", "-")
}

// kindAnnotation names the kind that the commands below a noun work on.
const kindAnnotation = "kind"

// addStandardVerbs gives every writable kind a noun with list, show, create, set and delete. It adds only what is missing,
// so a hand-written command takes precedence.
func addStandardVerbs(a *app, root *cobra.Command, texts map[string]settable, only string) {
	for _, kind := range api.Kinds() {
		if !kind.UserEdits {
			continue
		}
		s := texts[kind.Name]
		s.noun = cmp.Or(s.noun, hyphenated(kind.Name))
		if top, _, _ := strings.Cut(s.noun, " "); only != "" && subcommand(root, top) == nil {
			continue // its branch is not built
		}
		s.what = cmp.Or(s.what, withArticle(strings.ReplaceAll(kind.Name, "_", " ")))
		n := genericNoun(kind, &s)
		parent := nounCommand(root, n)
		annotate(parent, kindAnnotation, kind.Name)
		helpFrom := cmp.Or(subcommand(parent, "create"), parent)
		add := func(verb string, build func() *cobra.Command) {
			if subcommand(parent, verb) != nil {
				return
			}
			cmd := build()
			if isSingleton(kind) && verb != "list" {
				omitName(cmd)
			}
			parent.AddCommand(cmd)
		}
		add("show", func() *cobra.Command { return showAsHCLCommand(a, n, s.what) })
		offerHCL(a, n, subcommand(parent, "show"))
		add("set", func() *cobra.Command { return s.command(a, n, "set", helpFrom) })
		if kind.Name == api.KindConfig { // init creates the cluster, and no command deletes it
			continue
		}
		add("list", func() *cobra.Command { return n.listCommand(a) })
		offerHCL(a, n, subcommand(parent, "list"))
		add("create", func() *cobra.Command { return s.command(a, n, "create", helpFrom) })
		add("delete", func() *cobra.Command { return n.deleteCommand(a, "") })
	}
}

func annotate(cmd *cobra.Command, key, value string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[key] = value
}

func genericNoun(kind api.Kind, s *settable) *noun[anyObject] {
	n := nounOf[anyObject](kind.Name, strings.ReplaceAll(kind.Plural, "_", " "))
	n.word = s.noun
	n.columns = append([]column[anyObject]{nameColumn(n.head)}, metaColumns(n.head)...)
	if !isSingleton(kind) {
		return n
	}
	n.many = withoutArticle(s.what)
	get := n.get
	n.get = func(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*anyObject, error) {
		stored, err := get(ctx, c, tenant, name, o)
		if api.CodeOf(err) != api.CodeNotFound || kind.Name == api.KindConfig {
			return stored, err
		}
		defaults := kind.New() // the object is stored with its first setting
		defaults.Head().Name = name
		return untyped(defaults)
	}
	return n
}

// nounCommand finds the command of a noun, or adds it.
func nounCommand(root *cobra.Command, n *noun[anyObject]) *cobra.Command {
	parent := root
	for word := range strings.FieldsSeq(n.word) {
		cmd := subcommand(parent, word)
		if cmd == nil {
			cmd = &cobra.Command{Use: word, Short: "Manage " + n.many, Example: "  debvisor " + n.word + " list"}
			parent.AddCommand(cmd)
		}
		parent = cmd
	}
	return parent
}

// omitName removes the argument NAME from the command of a singleton.
func omitName(cmd *cobra.Command) {
	cmd.Use = cmd.Name()
	cmd.Example = strings.ReplaceAll(cmd.Example, " NAME", "")
	cmd.Args = exactly()
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return run(cmd, []string{api.ConfigName}) }
}

func showAsHCLCommand(a *app, n *noun[anyObject], what string) *cobra.Command {
	var o client.ReadOptions
	cmd := &cobra.Command{Use: "show NAME", Short: "Show " + what, Example: "  debvisor " + n.word + " show NAME",
		Long: "Shows " + what + " as HCL.\nOmitted attributes have their defaults.",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(n)}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		stored, err := n.get(ctx, c, a.scope(n.kind), args[0], o)
		if err != nil {
			return err
		}
		object, err := stored.typed(n.kind)
		if err != nil {
			return err
		}
		text, err := spec.Format(n.kind.Name, object)
		if err != nil {
			return err
		}
		return a.result(stored, "%s", strings.TrimSpace(string(text)))
	})
	readFlags(cmd, &o)
	return cmd
}

// onlyAnnotation restricts a command that creates or changes an object to one of the verbs create and set.
const onlyAnnotation = "only"

// only turns a command that creates or changes an object into "create" or "set". The command must ask startsNew.
func only(verb string, cmd *cobra.Command, short, example string) *cobra.Command {
	_, arguments, _ := strings.Cut(cmd.Use, " ")
	_, details, _ := strings.Cut(cmd.Long, "\n\n")
	cmd.Use = verb + " " + arguments
	cmd.Aliases = nil
	cmd.Short = short
	cmd.Long = strings.TrimSpace(short + ".\n\n" + details)
	cmd.Example = "  debvisor " + example
	if verb == "create" {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	annotate(cmd, onlyAnnotation, verb)
	return cmd
}

// startsNew reports whether a command saves a new object, given the error of reading the stored one. The server refuses
// a new object whose name is taken.
func startsNew(cmd *cobra.Command, readErr error) bool {
	if verb := cmd.Annotations[onlyAnnotation]; verb != "" {
		return verb == "create"
	}
	return api.CodeOf(readErr) == api.CodeNotFound
}
