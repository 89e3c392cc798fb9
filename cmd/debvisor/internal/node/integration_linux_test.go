package node

import (
	"encoding/json"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/api/trace"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/vault"
)

func TestOnlyFailuresOfASecretStoreCountAgainstIt(t *testing.T) {
	t.Parallel()
	var store plugins.SecretKeeper = watchedStore{contacts: &contacts{}, row: &api.SecretStore{}}
	if _, ok := store.(vault.Renewer); !ok {
		t.Error("the token of a watched store would not be renewed")
	}
	s := store.(watchedStore)
	for code, want := range map[api.Code]string{api.CodeNotFound: "ok", api.CodeForbidden: "failing", api.CodeUnavailable: "failing"} {
		err := s.note(t.Context(), api.Errorf(code, "x"))
		row, _ := s.contacts.last.Load(contact{kind: api.KindSecretStore})
		if api.CodeOf(err) != code || row.(telemetry.Integration).State != want {
			t.Errorf("%s: got %+v, %v", code, row, err)
		}
	}
}

func TestAFullBatchOfNoticesFitsATunnel(t *testing.T) {
	t.Parallel()
	one, _ := json.Marshal(trace.Notice{Trace: trace.ID{}.String(), Reason: trace.Failed})
	if size := noticesMax*(len(one)+1) + 100; size > tunnel.HeaderMax {
		t.Errorf("it has %d bytes", size)
	}
}
