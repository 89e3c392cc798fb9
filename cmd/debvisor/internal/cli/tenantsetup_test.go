//go:build linux

package cli

import (
	"reflect"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestANewTenantCreatesBacksUpAndRestoresAVM(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, t.TempDir())
	u.must("pool create fast")
	for _, store := range []string{"archive", "vault"} {
		u.must("backup-store create " + store + " --url " + dir + "/" + store + " --recovery-key-out " + dir + "/" + store + ".key")
	}
	const create = "tenant create acme --quota vms=2,memory=1GiB --subnet auto --default-pool fast --backup-store vault --user kim"
	u.says(create+" --plan --fail-on-risk", "tenant acme", "network acme/default", "backup_policy acme/daily", "user kim")
	for _, flag := range []string{"--backup-store none", "--default-pool none", "--role none", "--subnet 10", "--vlan 7", "--quota ram=1"} {
		if got := u.run(t, strings.Fields(create+" "+flag)...); got.status == statusDone {
			t.Fatalf("%s was accepted", flag)
		}
		u.exits(statusNotFound, "tenant show acme")
	}
	for range 2 {
		u.must(create + " --request-id create-acme-once")
	}
	u.must("tenant create branch --parent acme --subnet auto")
	u.says("vm create till --tenant branch --disk 16MiB --plan -o json", "fast", "10.216.1.")
	u.says("tenant create office --bridge br0 --vlan 7 --plan", "network office/default")
	if plan := u.planOf("tenant create typo --default-pool fsat"); !hasNote(&plan, "default_pool_missing") {
		t.Errorf("no warning of the missing pool: %v", plan.Notes)
	}

	kim := u.withNewKey("kim --role developer --tenant-only acme")
	kim.listsStorage("pool", map[string]any{"name": "fast", "default": true}, map[string]any{"name": "local"})
	kim.listsStorage("backup-store", map[string]any{"name": "archive"}, map[string]any{"name": "vault", "default": true})
	kim.exits(statusForbidden, "backup-store list --tenant branch")
	kim.exits(statusForbidden, "tenant create mine --subnet auto")
	kim.must("vm create web --tenant acme --memory 128MiB --disk 16MiB --wait")
	kim.says("volume list --tenant acme", "fast")
	kim.says("vm show web --tenant acme -o json", "10.216.0.")
	var backup api.Backup
	decodeJSON(t, kim.must("backup create web --tenant acme --name first -o json"), &backup)
	if backup.Store != "vault" {
		t.Errorf("the backup is in store %q", backup.Store)
	}
	kim.must("backup restore first --tenant acme --name copy")
	kim.exits(statusError, "vm create third --tenant acme --memory 128MiB", "quota")

	u.deniedProd(`"read"`, `"pool"`)
	u.must("pool create reserved -l env=prod")
	restricted := u.withNewKey("lee --role no-prod --tenant-only acme")
	restricted.listsStorage("pool", map[string]any{"name": "fast", "default": true}, map[string]any{"name": "local"})
}

// listsStorage compares whole objects, so that any further field is noticed.
func (u *user) listsStorage(noun string, want ...map[string]any) {
	u.t.Helper()
	var got []map[string]any
	decodeJSON(u.t, u.must(noun+" list -o json"), &got)
	if !reflect.DeepEqual(got, want) {
		u.t.Errorf("%s list: got %v, want %v", noun, got, want)
	}
}
