package node

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon/daemontest"
)

// TestRootOfTheLeaderGetsBackIn with a key that opens everything, ends, and says in the
// state who made it.
func TestRootOfTheLeaderGetsBackIn(t *testing.T) {
	t.Parallel()
	server, _ := daemontest.OneNode(t)
	made, err := makeAdminKey(t.Context(), server, "rescue")
	if err != nil {
		t.Fatal(err)
	}
	k := fsm.APIKeys.Get(server.State().Read(), "rescue")
	if k == nil || !k.Admin() || k.Expires.IsZero() || k.Expires.Sub(server.Time()) > LocalKeyLife || k.By != "node:node1" ||
		!strings.HasPrefix(made.Key, "dvk_") {
		t.Errorf("the key is %+v", k)
	}
	if _, err := makeAdminKey(t.Context(), server, "admin"); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a key that is there was made again: %v", err)
	}
}
