package place_test

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

func TestOnlyARestoreCountsTheTrashAsFreeSpace(t *testing.T) {
	t.Parallel()
	in := input(node("n1"))
	in.Trash = place.Trash{
		Bytes:     func(*api.Pool, string) int64 { return 50 * api.GiB },
		Restoring: func(vm *api.VM) bool { return vm.Name == "restored" },
	}
	large := func(v *api.VM) { v.Disks = []api.Disk{{Name: "root", SizeBytes: 120 * api.GiB}} }
	if d := place.New(in).Decide(vm("restored", large), time.Now()); d.Node != "n1" {
		t.Errorf("a restore: %+v", d)
	}
	d := place.New(in).Decide(vm("new", large), time.Now())
	if d.Node != "" || !strings.Contains(strings.Join(d.Candidates[0].Reasons, " "), "trash purge") {
		t.Errorf("a new VM: %+v", d)
	}
}

func TestAMigrationAvoidsAStandbyWithSnapshotsUnlessItsNodeIsNamed(t *testing.T) {
	t.Parallel()
	for to, want := range map[string]string{"": "", "n2": "n2"} {
		d := place.New(input(node("n1"), node("n2"))).DecideMove(vm("db"), place.Move{From: "n1", To: to, Snapshots: "n2"}, time.Now())
		if d.Node != want {
			t.Errorf("to %q: %+v", to, d)
		}
	}
}
