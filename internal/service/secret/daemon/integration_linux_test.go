package daemon

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/vault"
)

func TestOnlyFailuresOfASecretStoreCountAgainstIt(t *testing.T) {
	t.Parallel()
	var store plugins.SecretKeeper = watchedStore{contacts: &daemon.Contacts{}, row: &api.SecretStore{}}
	if _, ok := store.(vault.Renewer); !ok {
		t.Error("the token of a watched store would not be renewed")
	}
	s := store.(watchedStore)
	for code, want := range map[api.Code]string{api.CodeNotFound: "ok", api.CodeForbidden: "failing", api.CodeUnavailable: "failing"} {
		err := s.note(t.Context(), api.Errorf(code, "x"))
		row := s.contacts.All()[daemon.Contact{Kind: api.KindSecretStore}]
		if api.CodeOf(err) != code || row.State != want {
			t.Errorf("%s: got %+v, %v", code, row, err)
		}
	}
}
