package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
)

func secretStores() *noun[api.SecretStore] {
	n := nounOf[api.SecretStore](api.KindSecretStore, "external secret stores")
	n.word, n.aliases = "secret-store", []string{"secret_store"}
	n.columns = slices.Concat([]column[api.SecretStore]{nameColumn(n.head),
		{title: "ADDRESS", value: func(_ *app, s *api.SecretStore) string { return s.Address }},
		{title: "AUTH", value: func(_ *app, s *api.SecretStore) string { return s.Auth.Method }},
		{title: "MOUNT", value: func(_ *app, s *api.SecretStore) string { return s.MountPath() }},
		{title: "PATH", value: func(_ *app, s *api.SecretStore) string { return s.PathOf("TENANT", "") }},
		{title: "NAMESPACE", wide: true, value: func(_ *app, s *api.SecretStore) string { return dash(s.Namespace) }},
		{title: "CREDENTIAL", wide: true, value: func(_ *app, s *api.SecretStore) string { return provedWith(s) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, s *api.SecretStore) string { return dash(s.Description) }},
	}, metaColumns(n.head))
	return n
}

// provedWith says where that is which nodes prove themselves with.
func provedWith(s *api.SecretStore) string {
	if s.Auth.File != "" {
		return "file " + s.Auth.File
	}
	return "secret " + s.Auth.Credential()
}

func secretStoreCommand(a *app) *cobra.Command {
	n := secretStores()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Manage external secret stores (Vault, OpenBao)"
	cmd.Long = `Manages external secret stores: HashiCorp Vault or OpenBao. In HCL, refer to a
value in a store as secret("STORE/PATH#FIELD").`
	return cmd
}
