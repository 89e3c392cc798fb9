package cli

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

// assistantFlags are the flags of "system config" for the language model.
type assistantFlags struct {
	api.Assistant
	remove bool
}

func assistantFlagNames() []string {
	return []string{"assistant-model", "assistant-secret", "assistant-timeout", "assistant-url"}
}

func (f *assistantFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Model, "assistant-model", "", "name of the language model for diagnose --model")
	flags.StringVar(&f.Secret, "assistant-secret", "", "name of the secret with the language model's API key")
	flags.DurationVar(&f.Timeout, "assistant-timeout", 0, "time that the language model gets to answer (default 1m)")
	flags.StringVar(&f.URL, "assistant-url", "", "base URL of the language model's OpenAI-compatible API")
	flags.BoolVar(&f.remove, "no-assistant", false, "remove the language model")
	for _, name := range assistantFlagNames() {
		cmd.MarkFlagsMutuallyExclusive("no-assistant", name)
	}
}

func (f *assistantFlags) changed(cmd *cobra.Command) bool {
	return f.remove || slices.ContainsFunc(assistantFlagNames(), cmd.Flags().Changed)
}

func (f *assistantFlags) edited(cmd *cobra.Command, stored *api.Assistant) *api.Assistant {
	if f.remove {
		return nil
	}
	if !f.changed(cmd) {
		return stored
	}
	stored = cmp.Or(stored, &api.Assistant{})
	return &api.Assistant{
		Model:   *cmp.Or(given(cmd, "assistant-model", f.Model), &stored.Model),
		Secret:  *cmp.Or(given(cmd, "assistant-secret", api.SecretName(f.Secret)), &stored.Secret),
		Timeout: *cmp.Or(given(cmd, "assistant-timeout", f.Timeout), &stored.Timeout),
		URL:     *cmp.Or(given(cmd, "assistant-url", f.URL), &stored.URL),
	}
}

func assistantRows(m *api.Assistant) (rows [][]string) {
	if m == nil {
		return nil
	}
	timeout := cmp.Or(m.Timeout, api.AssistantTimeoutDefault)
	for i, value := range []string{m.Model, dash(api.WrittenSecret(m.Secret)), api.TimeSpan(timeout), m.URL} {
		rows = append(rows, []string{assistantFlagNames()[i], clean(value)})
	}
	return rows
}
