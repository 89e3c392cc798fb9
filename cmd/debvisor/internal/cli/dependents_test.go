//go:build linux

package cli

import (
	"fmt"
	"testing"
)

const dependentsFile = `
receiver "ada" {
  type   = "webhook"
  url    = "https://hooks.invalid/ada"
  secret = secret("signing")
}
receiver "desk" {
  type   = "webhook"
  url    = "https://hooks.invalid/desk"
  secret = secret("signing")
}
rotation "nights" {
  users = ["ada"]
  start = "2027-01-04 09:00"
}
alert_route "front" {
  match = { vm = "web" }
  to    = ["desk"]
}`

func TestADeletionOrRenameNamesItsDependents(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.must("secret put signing --file " + writeIn(t, dir, "signing", "0123456789abcdef0123456789abcdef"))
	u.must("user create ada --role viewer")
	u.must("vm create web --memory 64MiB")
	u.must("apply -f " + writeIn(t, dir, "alerts.hcl", dependentsFile))

	u.must("runbook create boot --match vm=web --match rule=vm-down --advice wait")
	u.says("vm rename web shop", "alert_route front", "runbook boot")
	u.exits(4, "secret delete signing --yes", "receiver ada", "receiver desk")

	u.withNewKey("nightly --role admin").must("job schedule snap --cron @monthly --action snapshot --vms app=shop")
	u.says("key delete nightly --yes", "job default/snap")

	before := u.lastChange("user/ada")
	u.says("user delete ada --yes", "rotation nights")
	u.says(fmt.Sprint("revert user/ada --plan --to ", before), "not restored", "password")
}
