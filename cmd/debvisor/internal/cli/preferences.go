package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api/client"
)

func preferencesCommand(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "preferences", Short: "Manage your list settings and saved views",
		Long: `Shows and changes your private preferences, which the cluster stores for the web
panel and other clients. A user's API keys share that user's preferences.`,
		Example: "  debvisor preferences show\n  debvisor preferences set theme=dark",
	}
	cmd.AddCommand(showPreferencesCommand(a), setPreferencesCommand(a))
	return cmd
}

func showPreferencesCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show your preferences", Example: "  debvisor preferences show\n  debvisor preferences show -o json",
		Args: exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			document, _, err := c.Preferences(ctx)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(document)
			}
			var all map[string]json.RawMessage
			if err := json.Unmarshal(document, &all); err != nil {
				return fmt.Errorf("read the preferences: %w", err)
			}
			t := table{titles: []string{"NAME", "VALUE"}}
			for _, name := range slices.Sorted(maps.Keys(all)) {
				t.rows = append(t.rows, []string{name, string(all[name])})
			}
			a.printf("%s", t.render(a.limit()))
			return nil
		}),
	}
}

func setPreferencesCommand(a *app) *cobra.Command {
	ch := change{personal: true}
	cmd := &cobra.Command{
		Use: "set NAME=VALUE...", Short: "Set preferences; NAME= removes one",
		Long: "Sets the given preferences and leaves the others unchanged. A value is parsed as\nJSON, or else stored as a string. " +
			"NAME= without a value removes the preference.",
		Example: "  debvisor preferences set theme=dark\n  debvisor preferences set 'columns=[\"name\",\"state\"]' theme=",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkKeys(cmd, args); err != nil {
				return err
			}
			set := map[string]json.RawMessage{}
			for _, arg := range args {
				name, value, ok := strings.Cut(arg, "=")
				if !ok || name == "" {
					return usage(cmd, "%q is not NAME=VALUE", arg)
				}
				set[name] = jsonOrText(value)
			}
			return a.with(func(ctx context.Context, c *client.Client, _ []string) error {
				return a.setPreferences(ctx, c, &ch, set)
			})(cmd, args)
		},
	}
	ch.flags(cmd)
	return cmd
}

// jsonOrText is the value as JSON; nil for none.
func jsonOrText(value string) json.RawMessage {
	if value == "" || json.Valid([]byte(value)) {
		return json.RawMessage(value)
	}
	text, _ := json.Marshal(value) // a string always can be
	return text
}

func (a *app) setPreferences(ctx context.Context, c *client.Client, ch *change, set map[string]json.RawMessage) error {
	document, revision, err := c.Preferences(ctx)
	if err != nil {
		return err
	}
	all := map[string]json.RawMessage{}
	if err := json.Unmarshal(document, &all); err != nil {
		return fmt.Errorf("read the preferences: %w", err)
	}
	before, err := json.Marshal(all)
	if err != nil {
		return fmt.Errorf("encode the preferences: %w", err)
	}
	for name, value := range set {
		if all[name] = value; len(value) == 0 {
			delete(all, name)
		}
	}
	if document, err = json.Marshal(all); err != nil {
		return fmt.Errorf("encode the preferences: %w", err)
	}
	planned, err := ch.do(a, func(o ...client.Option) error { return c.SetPreferences(ctx, document, revision, o...) })
	if ch.another(err) && bytes.Equal(before, document) {
		err = nil // it names another revision when it is repeated, and nothing is left to be done: see change.edit
	}
	if err == nil && !planned {
		a.notef("preferences saved")
	}
	return err
}
