package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

func secretHooks() *noun[api.SecretHook] {
	n := nounOf[api.SecretHook](api.KindSecretHook, "secret hooks")
	n.word, n.aliases = "secret-hook", []string{"secret_hook"}
	n.columns = slices.Concat([]column[api.SecretHook]{nameColumn(n.head),
		{title: "SECRETS", value: func(_ *app, h *api.SecretHook) string { return strings.Join(h.Secrets, ",") }},
		{title: "WEBHOOK", value: func(_ *app, h *api.SecretHook) string { return dash(h.URL) }},
		{title: "RESTARTS VMS", value: func(_ *app, h *api.SecretHook) string {
			switch {
			case !h.RestartVMs:
				return "no"
			case h.OneAtATime == nil:
				return "yes"
			case *h.OneAtATime:
				return "one at a time"
			}
			return "all at once"
		}},
		{title: "SIGNED WITH", wide: true, value: func(_ *app, h *api.SecretHook) string { return dash(api.WrittenSecret(h.SignWith)) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, h *api.SecretHook) string { return dash(h.Description) }},
	}, metaColumns(n.head))
	return n
}

func secretHookCommand(a *app) *cobra.Command {
	n := secretHooks()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Call a webhook or restart VMs when a secret changes"
	cmd.Long = `Manages secret hooks. When a secret changes, a hook calls a webhook or restarts
the VMs that use the secret. Each run of a hook is a task; see
"debvisor task list".`
	return cmd
}
