//go:build linux

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/sim"
)

// descends checks the descent of copies of the VM db.
func (u *user) descends(want string, ids ...string) {
	u.t.Helper()
	got := map[string]string{}
	for _, c := range u.copies("db").Items {
		got[c.ID] = c.Descent
	}
	for _, id := range ids {
		if got[id] != want {
			u.t.Errorf("%s is %q, want %s", id, got[id], want)
		}
	}
}

func (u *user) prunes(want ...string) {
	u.t.Helper()
	ready := func() []string {
		ids := strings.Fields(idsOfCopies(u.copies("db")))
		return slices.DeleteFunc(ids, func(id string) bool { return !strings.HasPrefix(id, "backup/") })
	}
	before := ready()
	u.must("backup prune db --keep-last 1 --yes")
	after := ready()
	if gone := slices.DeleteFunc(before, func(id string) bool { return slices.Contains(after, id) }); !slices.Equal(gone, want) {
		u.t.Errorf("pruning has deleted %v, want %v", gone, want)
	}
}

func TestRecoveryAndRetentionFollowARollback(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm snapshot create db good")
	u.write("ruined")
	u.must("backup create db --store near --name thursday")
	u.must("backup create db --store near --name friday")
	u.must("vm snapshot create db bad")
	u.must("vm snapshot revert db good --yes")
	u.descends(api.DescentDiscarded, "backup/friday", "snapshot/bad")
	u.must("vm snapshot revert db bad --yes")
	u.descends(api.DescentAncestor, "backup/friday", "snapshot/good")
	u.must("vm snapshot revert db good --yes")
	u.must("vm snapshot prune db --keep 1 --yes")
	u.descends(api.DescentAncestor, "backup/tuesday", "snapshot/good")
	u.prunes("backup/thursday")

	u.lose("root")
	u.must("vm recover db")
	u.hold("tuesday", "today")
	u.descends(api.DescentDiscarded, "backup/friday")
	u.must("backup create db --store near --name saturday")

	other := userOfDev(t, t.TempDir())
	other.must("backup-store attach near --url " + u.dir + "/near --recovery-key " + u.dir + "/near.key")
	other.must("backup-store assign near --all --yes")
	other.descends(api.DescentDiscarded, "backup/friday")
	other.descends(api.DescentAncestor, "backup/saturday", "backup/tuesday")
	u.prunes("backup/friday", "backup/tuesday")
}

func TestASkippedBackupIsKeptAndReportedUntilAUserDecides(t *testing.T) {
	u := withTwoDisks(t)
	u.move(u.dir+"/near", u.dir+"/unmounted")
	u.lose("logs")
	u.must("vm recover db")
	u.hold("today", "monday")
	u.move(u.dir+"/unmounted", u.dir+"/near")
	u.descends(api.DescentLeftBehind, "backup/tuesday")
	u.lose("root") // which still descends from that backup
	u.must("vm recover db")
	u.hold("tuesday", "monday")
	u.must("backup create db --store near --name saturday")
	u.prunes()
	if c := u.failing(api.EventWritesLeftBehind); c.Name != "tuesday" {
		t.Fatalf("health reports %+v", c)
	}
	u.says("vm copies --unowned", "backup/tuesday")
	u.must(u.adviceFor(api.EventWritesLeftBehind))
	if c := u.failing(api.EventWritesLeftBehind); c.Name != "" {
		t.Errorf("health still reports %+v", c)
	}
}

func TestARevertOfARestoreBringsItsBackupsBack(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db")
	var before api.VM
	decodeJSON(t, u.must("vm show db -o json"), &before)
	u.must("backup restore monday --replace --yes")
	u.descends(api.DescentDiscarded, "backup/tuesday")
	u.must("backup create db --store near --name later")
	u.must(fmt.Sprint("revert vm/db --yes --to ", before.Modified))
	u.hold("today", "today")
	u.descends(api.DescentAncestor, "backup/tuesday")
	u.descends(api.DescentDiscarded, "backup/later")
}

func TestRetentionCountsTheBackupsOfAFormerID(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm delete db --yes")
	u.must("backup restore tuesday")
	u.must("backup create db --store near --name later")
	u.prunes()
	u.must("trash purge vm/db --yes")
	u.prunes("backup/tuesday")
}

func TestALostVolumeFindsTheBackupsOfOtherVMs(t *testing.T) {
	u := withTwoDisks(t)
	u.must("volume create db-archive --size 4MiB --node node1")
	u.must("vm disk attach db archive --volume db-archive")
	u.must("backup create db --store near --name archived")
	u.must("vm disk detach db archive --yes")
	u.move(u.file("archive"), u.dir+"/away")
	u.must("backup restore monday --name twin --start")
	u.eventually("the loss is noticed", func() bool { return u.adviceFor(api.EventVolumeLost) != "" })
	shown := u.deniedProd(`"read"`, `"backup"`).failing(api.EventVolumeLost)
	if shown.Name != "db-archive" || strings.Contains(fmt.Sprint(shown, shown.Advice.Parts), "archived") {
		t.Errorf("a user who may not read the backup sees %+v", shown)
	}
	u.must(u.adviceFor(api.EventVolumeLost))
	u.must("volume show db-archive-restored")

	u.must("vm delete db --purge --yes")
	u.must("vm stop twin")
	u.must("vm rename twin db")
	u.lose("root")
	u.must("vm recover db")
	u.hold("monday", "monday")
}

func TestALostDiskWithoutACopyStartsFromItsImage(t *testing.T) {
	u := withTwoDisks(t)
	file := filepath.Join(u.dir, "system.raw")
	if err := os.WriteFile(file, make([]byte, api.MiB), 0o600); err != nil {
		t.Fatal(err)
	}
	u.must("image create system --format raw --file " + file)
	u.must("vm disk attach db system --image system")
	u.move(u.file("logs"), u.dir+"/away")
	u.lose("system")
	u.eventually("both are lost", func() bool { return len(u.copies("db").LostDisks) == 2 })
	var done api.RecoveredVM
	decodeJSON(t, u.must("vm recover db -o json"), &done)
	var v api.Volume
	decodeJSON(t, u.must("volume show db-system -o json"), &v)
	if !slices.Equal(done.FromImage, []string{"system"}) || done.Blank != nil || v.Image != "system" || v.Restored() {
		t.Errorf("got %+v with %+v", done, v)
	}
	u.hold("today", "tuesday")
}

func TestOneDiskIsRestoredFromAnotherRegion(t *testing.T) {
	u := withTwoDisks(t)
	west := userOfDev(t, t.TempDir(), "--region", "west")
	var invite struct{ Token string }
	decodeJSON(t, u.must("region invite --allow view,replicate -o json"), &invite)
	west.must("region add --allow view,replicate --token " + invite.Token)
	u.must("vm replicate db --to west --rpo 1h")
	u.must("vm snapshot create db good")
	u.write("ruined")
	u.must("replication sync db")
	u.must("vm snapshot revert db good --yes")
	replicated := func() bool {
		return slices.ContainsFunc(u.copies("db").Items, func(c api.DataCopy) bool { return c.Kind == api.CopyRegion && !c.Diverged })
	}
	u.eventually("the rollback is replicated", replicated)
	u.write("newest")
	u.lose("logs")
	u.must("vm recover db")
	u.hold("newest", "today")
	u.must("replication sync db")

	u.must("vm stop db")
	u.must("backup restore monday --replace --yes")
	u.eventually("the restore is replicated", replicated)
	u.lose("logs")
	u.must("vm recover db --from region/west")
	u.hold("monday", "monday")
}

func TestARecoveryShowsItsLossOnce(t *testing.T) {
	t.Parallel()
	plan := api.Plan{NoteDetails: []api.Note{{Code: "writes_lost", Text: "4s"}}}
	done := api.RecoveredVM{NoteDetails: []api.Note{{Code: "writes_lost", Text: "5s"}, {Code: "newer_copy"}}}
	if got := unplannedNotes(&plan, &done); len(got) != 1 || got[0].Code != "newer_copy" {
		t.Errorf("got %+v", got)
	}
}

// awaitForks waits until the store of a backup has that many later forks of its root disk.
func (u *user) awaitForks(backup string, n int) {
	u.t.Helper()
	u.eventually("the store has the forks of "+backup, func() bool {
		var b api.Backup
		decodeJSON(u.t, u.must("backup show -o json "+backup), &b)
		return len(b.StoredHold.LaterForks.Of("root")) == n
	})
}

func TestAStoreLearnsOfARestoreWithoutAnotherBackup(t *testing.T) {
	u := withTwoDisks(t)
	u.write("ruined")
	u.must("backup create db --store near --name friday")
	u.must("vm delete db --yes") // so it returns with another ID
	u.must("backup restore tuesday")
	u.awaitForks("friday", 1)

	other := userOfDev(t, t.TempDir())
	other.must("backup-store attach near --url " + u.dir + "/near --recovery-key " + u.dir + "/near.key")
	other.must("backup-store assign near --all --yes")
	other.descends(api.DescentDiscarded, "backup/friday")
	other.says("backup restore --vm db --plan", "using backup tuesday")

	u.must("backup restore friday --replace --yes")
	u.awaitForks("friday", 2)
	other.must("backup-store attach near --recovery-key " + u.dir + "/near.key")
	other.descends(api.DescentAncestor, "backup/friday")
}

func TestALostCloneWithoutACopyIsClonedAgainOrNeedsAChoice(t *testing.T) {
	u := withTwoDisks(t)
	u.must("volume create db-golden --size 4MiB --node node1 --label env=prod")
	noError(t, sim.WriteVolume(u.file("golden"), "golden"))
	file := writeIn(t, u.dir, "clone.hcl", "volume \"db-system\" {\npool = \"local\"\nsource = \"db-golden\"\n}")
	u.must("apply -f " + file)
	u.must("vm disk attach db system --volume db-system")
	u.move(u.file("logs"), u.dir+"/away")
	u.lose("system")
	u.eventually("both are lost", func() bool { return len(u.copies("db").LostDisks) == 2 })

	backupUser{user: u.deniedProd(`"read"`, `"volume"`)}.fails("vm recover db", "--from backup/tuesday")
	u.must("vm create writer --memory 64MiB")
	u.must("vm disk attach writer golden --volume db-golden")
	u.fails("vm recover db", "writer", "--from backup/tuesday")
	u.says("vm recover db --from backup/tuesday --plan", "blank")
	u.must("vm stop writer")

	u.must("pool create spare --path " + u.dir + "/spare")
	u.must("vm recover db --pool spare")
	got, err := sim.ReadVolume(filepath.Join(u.dir, "spare/volumes", u.volumeID("db-system")+".qcow2"))
	if got != "golden" {
		t.Errorf("the disk holds %q (%v)", got, err)
	}
	u.must("apply -f " + file)
}

func TestARestoreThatWaitsForItsStoreIsNoLoss(t *testing.T) {
	u := withTwoDisks(t)
	u.move(u.dir+"/near", u.dir+"/unmounted")
	u.must("backup restore tuesday --name twin --wait=false")
	u.eventually("health reports the wait, and what to do about a destroyed store", func() bool {
		report := u.run(t, "health", "-o", "json").out
		return strings.Contains(report, api.EventVolumeLost) && strings.Contains(report, "backup-store reset")
	})
	if c := u.failing(api.EventVolumeLost); c.Name != "" {
		t.Errorf("health reports %+v", c)
	}
	u.must("vm delete twin --purge --yes")
	u.must("backup-store delete near --plan")
}

func TestADiskThatARestoreHasKeptIsRecoveredFromTheSafetyBackup(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm disk attach db extra --size 4MiB")
	u.must("vm stop db")
	u.must("backup restore monday --replace --yes")
	u.lose("root")
	u.lose("extra")
	var done api.RecoveredVM
	decodeJSON(t, u.must("vm recover db --yes -o json"), &done)
	if len(done.Copies) != 2 || len(done.Blank) > 0 {
		t.Errorf("copies %v, blank disks %v", done.Copies, done.Blank)
	}
	u.hold("monday", "monday")
}

func TestADiskWithOnlyDiscardedCopiesDoesNotRuinTheOthers(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm disk attach db extra --size 4MiB")
	u.must("vm snapshot create db clean")
	u.write("ruined")
	u.must("backup create db --store near --name ruined")
	u.must("vm snapshot revert db clean --yes")
	u.lose("root")
	u.lose("extra")
	u.fails("vm recover db --yes", "--from backup/tuesday", "--from backup/ruined", "disks root, extra")
	u.must("vm recover db --from backup/tuesday --yes")
	u.hold("tuesday", "today")
}
