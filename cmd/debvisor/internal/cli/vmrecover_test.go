//go:build linux

package cli

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/sim"
)

// twoDisks is the running VM db on one node. Its disks root and logs hold "monday" in the store far, "tuesday" in the store near,
// and now "today".
type twoDisks struct{ backupUser }

func withTwoDisks(t *testing.T) twoDisks {
	t.Parallel()
	dir := t.TempDir()
	u := twoDisks{backupUser{user: userOfDev(t, dir), dir: dir}}
	u.must("vm create db --memory 64MiB --disk 4MiB --label env=prod")
	u.must("vm disk attach db logs --size 4MiB")
	for _, b := range []struct{ store, day string }{{"far", "monday"}, {"near", "tuesday"}} {
		path := filepath.Join(dir, b.store)
		u.must("backup-store create " + b.store + " --url " + path + " --recovery-key-out " + path + ".key")
		u.write(b.day)
		u.must("backup create db --store " + b.store + " --name " + b.day)
	}
	u.write("today")
	return u
}

func (u twoDisks) file(disk string) string {
	return filepath.Join(u.dir, "node1/data/pools/local/volumes", u.volumeID("db-"+disk)+".qcow2")
}

func (u twoDisks) write(text string) {
	for _, disk := range []string{"root", "logs"} {
		if err := sim.WriteVolume(u.file(disk), text); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u twoDisks) hold(root, logs string) {
	u.t.Helper()
	for disk, want := range map[string]string{"root": root, "logs": logs} {
		if got, err := sim.ReadVolume(u.file(disk)); err != nil || got != want {
			u.t.Errorf("disk %s holds %q (%v), want %q", disk, got, err, want)
		}
	}
}

func (u twoDisks) move(from, to string) {
	if err := os.Rename(from, to); err != nil {
		u.t.Fatal(err)
	}
}

// lose takes the file of a disk away, and returns a function that puts it back.
func (u twoDisks) lose(disk string) (putBack func()) {
	file := u.file(disk)
	away := filepath.Join(u.dir, disk+".away")
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		u.t.Fatal(err)
	}
	// The simulator rewrites the file under this lock, and would otherwise bring it back.
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		u.t.Fatal(err)
	}
	u.move(file, away)
	_ = dir.Close() // it was only locked
	u.eventually("the loss is noticed", func() bool { return slices.Contains(u.copies("db").LostDisks, disk) })
	return func() { u.move(away, file) }
}

func (u *user) copies(args string) (list api.DataCopies) {
	decodeJSON(u.t, u.must("vm copies -o json "+args), &list)
	return list
}

func idsOfCopies(list api.DataCopies) string {
	var ids []string
	for _, c := range list.Items {
		ids = append(ids, c.ID)
	}
	return strings.Join(ids, " ")
}

// adviceFor is the advised command of a failing condition, without the program; empty: none with that code fails.
func (u *user) adviceFor(code string) string {
	c := u.failing(code)
	return strings.TrimPrefix(cmp.Or(c.Advice.Command, c.Next), "debvisor ")
}

func (u *user) failing(code string) api.Condition {
	var conditions []api.Condition
	decodeJSON(u.t, outputOf{out: u.run(u.t, "health", "-o", "json").out}, &conditions)
	for _, c := range conditions {
		if c.Code == code && c.State == api.ConditionFailing {
			return c
		}
	}
	return api.Condition{}
}

func TestADeadDiskIsRecoveredAloneAndKeptForItsReturn(t *testing.T) {
	u := withTwoDisks(t)
	if got := idsOfCopies(u.copies("db")); got != "disk/root disk/logs backup/tuesday backup/monday" {
		t.Errorf("got the copies %s", got)
	}
	u.exits(4, "vm recover db")
	u.must("tenant set default --quota-volumes 2")
	putBack := u.lose("logs")
	u.fails("backup restore --lost --replace --yes", "vm recover db")
	u.says(u.adviceFor(api.EventVolumeLost), "backup/tuesday", "ages")
	u.hold("today", "tuesday")
	if advice := u.adviceFor(api.EventVolumeLost); advice != "" {
		t.Errorf("health still advises: %s", advice)
	}
	u.says("node drain node1 --plan", "lost volumes", "before-restore")

	putBack()
	u.eventually("the return is reported", func() bool { return u.adviceFor(api.EventWritesLeftBehind) != "" })
	aside := idsOfCopies(u.copies("--unowned"))
	u.says("volume delete --purge --plan "+strings.TrimPrefix(aside, "volume/"), "warning: vm db loses")
	u.exits(4, "volume grow --size 1GiB "+strings.TrimPrefix(aside, "volume/"))
	u.exits(4, "vm recover db --all-disks --from "+aside) // it runs
	u.must("vm stop db")
	u.must("vm recover db --all-disks --from " + aside)
	u.must("vm start db")
	u.hold("today", "today")
	if advice := u.adviceFor(api.EventWritesLeftBehind); advice != "" {
		t.Errorf("health still advises: %s", advice)
	}
}

func TestABackupIsOpenedBeforeItReplacesAnything(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db")
	u.says("backup restore monday --replace --plan", "backup tuesday")
	u.move(u.dir+"/near", u.dir+"/unmounted")
	u.exits(4, "backup restore tuesday --replace --yes")
	u.hold("today", "today")

	u.lose("root")
	u.exits(4, "vm recover db --from backup/tuesday")
	u.says("vm recover --lost --all-disks", "tuesday")
	u.hold("monday", "monday")
	u.says("vm recover --lost", "no VM")
}

func TestARecoveryAsksBeforeItUsesDiscardedData(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db")
	u.must("backup restore monday --replace --yes")
	u.lose("root")
	lost := u.volumeID("db-root")
	u.move(u.dir+"/far", u.dir+"/unmounted")
	u.fails("vm recover db --yes", "--from trash/db-root", "--from backup/tuesday")
	u.move(u.dir+"/unmounted", u.dir+"/far")
	for _, args := range []string{"", "db --lost", "db --from=", "--lost --from standby", "db -A"} {
		u.exits(2, "vm recover "+args)
	}
	u.fails("vm recover db --from nope", "--from")
	u.fails("vm recover db --pool nope", "--pool")
	u.exits(3, "vm recover --lost --tenant nope")
	if u.volumeID("db-root") != lost {
		t.Fatal("a refused recovery has replaced the disk")
	}
	u.must("vm recover db")
	u.hold("monday", "monday")
}

func TestTheNewestAndTheLastCopyAreNamedBeforeTheyGo(t *testing.T) {
	u := withTwoDisks(t)
	warns := func(args, want string) {
		t.Helper()
		var plan api.Plan
		decodeJSON(t, u.must(args+" --plan -o json"), &plan)
		notes := slices.DeleteFunc(plan.Notes, func(note string) bool { return !strings.Contains(note, " copy of ") })
		if got := strings.Join(notes, "\n"); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
	warns("backup delete tuesday", "")
	warns("vm delete db", "")
	warns("vm delete db --purge", "the newest copy of disk root; the next is backup tuesday")
	u.lose("logs")
	warns("backup delete monday", "")
	warns("backup delete tuesday", "the newest copy of disk logs; the next is backup monday")
	warns("backup-store delete near", "the newest copy of disk logs")
	u.must("backup delete monday --yes")
	warns("backup delete tuesday", "the last usable copy of disk logs")
	u.must("vm delete db --yes")
	u.says("trash purge vm/db --yes", "the newest copy of disk root")
	if got := idsOfCopies(u.copies("--unowned")); got != "backup/tuesday" || got != idsOfCopies(u.copies("db")) {
		t.Errorf("the deleted VM has left %s", got)
	}
}

func TestCopiesFollowThePermissionsOfTheirObjects(t *testing.T) {
	u := withTwoDisks(t)
	u.lose("logs")
	u.withKeyOfRole("viewer").exits(5, "vm recover db")
	denied := func(verb, kind string) *user {
		u.run(t, "key", "delete", "ada", "--yes") // of the call before
		return u.deniedProd(`"`+verb+`"`, `"`+kind+`"`)
	}
	denied("restore", "backup").exits(5, "vm recover db")
	if got := idsOfCopies(denied("read", "backup").copies("db")); got != "disk/root disk/logs" {
		t.Errorf("a user without access to backups sees %s", got)
	}
	blind := denied("read", "vm")
	blind.says("vm recover --lost", "no VM")
	u.must("vm delete db --yes")
	if got := idsOfCopies(blind.copies("--unowned")); got != "" {
		t.Errorf("a user without access to the VM sees %s", got)
	}
}

func TestAMigrationToTheNodeOfAllBackupsWarns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir, "--nodes", "2")
	u.must("vm create db --memory 64MiB --disk 4MiB --node node1")
	u.must("vm set db --node=")
	backUpTo := func(node string) {
		path := filepath.Join(dir, "store-"+node)
		u.must("backup-store create " + node + " --node " + node + " --url " + path + " --recovery-key-out " + path + ".key")
		u.must("backup create db --store " + node + " --name " + node)
	}
	warns := func(command string) bool {
		var plan api.Plan
		decodeJSON(t, u.must(command+" --plan -o json"), &plan)
		return strings.Contains(strings.Join(plan.Notes, "\n"), "also has all of its backups")
	}
	backUpTo("node2")
	for _, command := range []string{"node drain node1", "vm migrate db --copy-storage"} {
		u.eventually(command+" warns", func() bool { return warns(command) })
	}
	backUpTo("node1")
	if warns("node drain node1") {
		t.Error("the drain warns although a backup stays on another node")
	}
}
