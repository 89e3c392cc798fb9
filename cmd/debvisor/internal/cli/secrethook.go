package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

func secretHooks() *noun[api.SecretHook] {
	n := nounOf[api.SecretHook](api.KindSecretHook, "hooks that follow when secrets get another value")
	n.word, n.aliases = "secret-hook", []string{"secret_hook"}
	n.columns = slices.Concat([]column[api.SecretHook]{nameColumn(n.head),
		{title: "SECRETS", value: func(_ *app, h *api.SecretHook) string { return strings.Join(h.Secrets, ",") }},
		{title: "TELLS", value: func(_ *app, h *api.SecretHook) string { return dash(h.URL) }},
		{title: "RESTARTS VMS", value: func(_ *app, h *api.SecretHook) string {
			if h.RestartVMs {
				return "yes"
			}
			return "no"
		}},
		{title: "SIGNED WITH", wide: true, value: func(_ *app, h *api.SecretHook) string { return dash(api.WrittenSecret(h.SignWith)) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, h *api.SecretHook) string { return dash(h.Description) }},
	}, metaColumns(n.head))
	return n
}

func secretHookCommand(a *app) *cobra.Command {
	n := secretHooks()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Long = `Works with what follows when a secret gets another value: somebody is told, or
the VMs that refer to it are restarted. Hooks are declared in files, as
secret_hook. What became of one is a task: debvisor task list.`
	return cmd
}
