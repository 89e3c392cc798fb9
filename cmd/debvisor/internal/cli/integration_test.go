//go:build linux

package cli

import (
	"testing"

	"github.com/debvisor/debvisor/api/telemetry"
)

func TestIntegrationStatusListsOutsideSystems(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.says("integration status", "no external systems are configured")
	u.must("apply -f " + writeIn(t, t.TempDir(), "outside.hcl", `
secret_store "vault" {
  address = "https://127.0.0.1:1"
  auth {
    method = "approle"
    role   = "debvisor"
    file   = "vault"
  }
}`))
	u.must("backup-store create nas --url " + dir + "/nas --recovery-key-out " + dir + "/key")
	var list telemetry.IntegrationList
	decodeJSON(t, u.must("integration status -o json"), &list)
	if got := list.Items; len(got) != 2 || got[0].Name != "nas" || got[0].State != "ok" ||
		got[1].Name != "vault" || got[1].State != "unknown" {
		t.Errorf("got %+v", got)
	}
}
