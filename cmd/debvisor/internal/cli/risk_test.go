//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestCommandsShowRisksAndCanFailOnThem(t *testing.T) {
	u := withLedger(t)
	u.must("backup-policy create nightly --vms tier=gold --store vault --every 24h")
	typo := writeIn(t, u.dir, "db.hcl", strings.Replace(ledgerFile, "gold", "Gold", 1))
	const warning = "vm db is no longer backed up"
	u.says("plan -f "+typo, warning)
	for _, command := range []string{
		"plan -f " + typo, "apply -f " + typo, "destroy -f " + typo, "vm label db tier=Gold", "vm label db tier=Gold --plan",
		"vm label db tier=Gold --request-id again", "backup exclude db", "backup-policy set nightly --disabled",
		"backup-policy delete nightly", "vm delete db --grace 10s",
	} {
		u.user.exits(4, command+" --fail-on-risk", warning) // one that was applied would leave no risk for the next
	}
	u.says("vm show db", "running")
	for _, harmless := range []string{"vm label db site=a", "vm stop db", "vm start db", "vm snapshot create db one", "backup create db"} {
		u.must(harmless + " --fail-on-risk")
	}
	u.says("vm snapshot delete db one --yes", "rolled back to snapshot one")
	u.says("vm label db tier=Gold", warning)
}

func TestThePlanOfAFileHidesUserDataInEveryFormat(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	file := writeIn(t, t.TempDir(), "web.hcl", `vm "web" {
  cpus   = 1
  memory = "64MiB"
  cloud_init { user_data = "#cloud-config\npassword: canary\n" }
}`)
	for _, format := range []string{"table", "json", "yaml"} {
		if got := u.must("plan -f " + file + " -o " + format).out; strings.Contains(got, "canary") || !strings.Contains(got, "user_data") {
			t.Errorf("%s: %s", format, got)
		}
	}
}
