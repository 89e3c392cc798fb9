//go:build linux

package cli

import "testing"

func TestIntegrationStatusListsOutsideSystems(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.says("integration status", "no outside system is configured")
	u.must("apply -f " + writeIn(t, t.TempDir(), "outside.hcl", `
secret_store "vault" {
  address = "https://127.0.0.1:1"
  auth {
    method = "approle"
    role   = "debvisor"
    file   = "vault"
  }
}`))
	u.says("integration status", "secret_store", "vault", "unknown")
}
