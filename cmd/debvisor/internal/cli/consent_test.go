//go:build linux

package cli

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// answers runs a command on a terminal on which a person types one line.
func (u *user) answers(line, args string) outputOf {
	var out, errOut bytes.Buffer
	a := newApp(strings.NewReader(line+"\n"), &out, &errOut, func(name string) string { return u.env[name] })
	a.asking = true
	status := run(u.t.Context(), a, strings.Fields(args))
	releaseCommands(a)
	return outputOf{status, out.String(), errOut.String()}
}

func (u *user) needsYes(args string) {
	u.t.Helper()
	if _, got := u.runOnly(u.t, strings.Fields(args)); got.status != statusConflict || !strings.Contains(got.err, "--yes") {
		u.t.Errorf("debvisor %s: status %d, want a refusal that names --yes:\n%s%s", args, got.status, got.out, got.err)
	}
}

func TestAScriptDestroysNothingWithoutYes(t *testing.T) {
	u := withTwoDisks(t)
	u.must("backup create db --store near --name wednesday")
	u.must("vm create old --memory 64MiB --disk 4MiB")
	u.must("vm delete old")
	u.must("vm create idle --memory 64MiB --disk 4MiB")
	u.must("vm snapshot create idle before")
	u.must("tenant create acme")
	u.must("image create only --format raw --file " + writeIn(t, u.dir, "only.raw", strings.Repeat("x", 4096)))
	u.must("secret put token --generate")
	u.must("cluster set --trash-retention 0s")
	for _, command := range []string{
		"backup delete monday", "backup delete monday tuesday", "backup prune db --keep-last 1", "backup-store reset near",
		"vm snapshot delete idle before", "vm snapshot prune idle --keep 1", "trash purge --all", "vm delete idle --purge",
		"vm delete idle", "tenant erase acme", "node remove node1 --force", "node power node1 off", "image delete only",
		"secret rotate token", "secret delete token", "vm disk detach db logs --delete", "cluster activate --to 99",
		"job schedule nightly --cron @daily --action snapshot.delete --arg name=before --vms env=test",
	} {
		u.needsYes(command)
	}
	for _, kept := range []string{"backup show monday", "vm snapshot show idle before", "trash restore vm/old --plan", "tenant show acme",
		"image show only", "volume show db-logs"} {
		u.must(kept)
	}
	var token api.Secret
	if decodeJSON(t, u.must("secret show token -o json"), &token); token.Version != 1 {
		t.Errorf("the secret has version %d", token.Version)
	}
}

func TestATerminalAsksOnceBeforeADiskLeavesItsGuest(t *testing.T) {
	u := withTwoDisks(t)
	const detach = "vm disk detach db logs --delete"
	u.needsYes(detach)
	if got := u.answers("n", detach); got.status == statusDone {
		t.Fatalf("it ran after a no: %+v", got)
	}
	u.must("volume show db-logs")
	if got := u.answers("y", detach); got.status != statusDone || strings.Count(got.err, "[y/N]") != 1 {
		t.Fatalf("after a yes: %+v", got)
	}
	u.must("vm stop db --force")
	u.must("vm disk detach db root --delete")
}

func TestErasingATenantDeletesItsBackupsUnlessOneIsKept(t *testing.T) {
	u := withTwoDisks(t)
	u.must("tenant create acme")
	u.must("vm create web --tenant acme --memory 64MiB --disk 4MiB")
	for _, day := range []string{"friday", "saturday", "sunday"} {
		u.must("backup create web --tenant acme --store near --name " + day)
	}
	u.must("backup keep friday --tenant acme")
	u.must("backup keep sunday --tenant acme")
	u.user.exits(statusConflict, "tenant erase acme --yes", "2 of its 3", "friday", "sunday")
	u.must("backup release friday --tenant acme")
	u.must("backup release sunday --tenant acme")
	u.must("tenant erase acme --yes")
	u.eventually("the store has removed them", func() bool {
		var all []api.Backup
		decodeJSON(t, u.must("backup list -A -o json"), &all)
		return len(all) == 2
	})
	u.must("tenant create acme")
}

func TestARevertBringsBackTheValueOfASecret(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	const value = "the only copy of a private key"
	u.must("secret put db/tls --file " + writeIn(t, t.TempDir(), "key", value))
	revert := fmt.Sprint("revert secret/db.tls --to ", u.lastChange("secret/db.tls"))
	for _, change := range []string{"secret rotate db/tls", "secret put db/tls --generate", "secret delete db/tls"} {
		u.must(change)
		u.must(revert)
		if got := u.must("secret get db/tls").out; strings.TrimSpace(got) != value {
			t.Errorf("after %s, the value is %q", change, got)
		}
	}
	u.must("cluster set --trash-retention 1s")
	revert = fmt.Sprint("revert secret/db.tls --plan --to ", u.lastChange("secret/db.tls"))
	u.must("secret rotate db/tls")
	u.eventually("the former value expires", func() bool {
		_, got := u.runOnly(t, strings.Fields(revert))
		return strings.Contains(got.err, "is not kept")
	})
}

func TestARestoreInPlaceKeepsSnapshotsUntilItsDisksLeaveTheTrash(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db --force")
	u.must("vm snapshot create db audit")
	var before api.VM
	decodeJSON(t, u.must("vm show db -o json"), &before)
	u.needsYes("backup restore monday --replace")
	u.must("backup restore monday --replace --yes")
	if got := u.run(t, "vm", "snapshot", "revert", "db", "audit"); !strings.Contains(got.err, "is in the trash") {
		t.Errorf("a rollback after the restore: %+v", got)
	}
	u.must(fmt.Sprint("revert vm/db --yes --to ", before.Modified))
	u.must("vm snapshot revert db audit")
}

func TestTheHistoryNamesWhoShutAVMDown(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db")
	var history []api.HistoryItem
	if decodeJSON(t, u.must("history vm/db -o json"), &history); history[0].By != "key:admin" {
		t.Errorf("the last change is by %s", history[0].By)
	}
}
