//go:build linux

package cli

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestSnapshotsDoNotBlockOrdinaryWork(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.rollsBackPastANewDiskAndADeletedISO()
	u.learnsOfADeletedNetwork()
	u.movesAVolumeWithSnapshots()
	u.describesASnapshot()
	u.clonesAndExports()
}

func (u *user) planOf(args string) (plan api.Plan) {
	decodeJSON(u.t, u.must(args+" --plan -o json"), &plan)
	return plan
}

func (u *user) snapshotsOf(vm string) (all []api.Snapshot) {
	decodeJSON(u.t, u.must("vm snapshot list "+vm+" -o json"), &all)
	return all
}

func (u *user) rollsBackPastANewDiskAndADeletedISO() {
	u.must("image create installer --format raw --file " + writeIn(u.t, u.t.TempDir(), "iso", strings.Repeat("i", 1<<20)))
	u.must("vm create erp --memory 64MiB --disk 1MiB --cdrom installer")
	u.must("vm snapshot create erp fresh --memory")
	u.must("vm cdrom eject erp")
	u.must("image delete installer --yes")
	u.must("vm disk attach erp scratch --size 1MiB")
	added := u.idOf("volume", "erp-scratch")
	u.must("vm snapshot create erp later")
	notes := u.planOf("vm snapshot revert erp fresh").NoteDetails
	for _, code := range []string{"iso_deleted", "disk_detached", "snapshots_lost"} {
		if !slices.ContainsFunc(notes, func(n api.Note) bool { return n.Code == code }) {
			u.t.Errorf("no note %s in %+v", code, notes)
		}
	}
	u.withNewKey("grace --role admin").must("vm snapshot revert erp fresh --yes")
	var vm api.VM
	decodeJSON(u.t, u.must("vm show erp -o json"), &vm)
	if len(vm.Disks) != 1 || vm.CDROMs[0].Image != "" {
		u.t.Errorf("the VM has %+v and %+v", vm.Disks, vm.CDROMs)
	}
	u.says("history vm/erp", "grace")

	u.exits(statusConflict, "vm snapshot revert erp later --yes")
	u.must("vm disk attach erp scratch --size 1MiB")
	u.must("vm disk attach erp former --volume erp-scratch-before-rollback")
	u.must("vm snapshot revert erp later --yes")
	decodeJSON(u.t, u.must("vm show erp -o json"), &vm)
	if len(vm.Disks) != 2 || vm.Disks[1].Name != "scratch" || u.idOf("volume", vm.Disks[1].Volume) != added {
		u.t.Errorf("the VM has %+v, want its first scratch disk", vm.Disks)
	}
	u.must("volume show erp-scratch-before-rollback-2")
}

func (u *user) learnsOfADeletedNetwork() {
	u.must("network create lab --driver isolated")
	u.must("vm create web --memory 64MiB --disk 1MiB --network lab")
	u.must("vm snapshot create web first")
	u.must("vm nic detach web lab")
	risks := u.planOf("network delete lab").Risks
	if !slices.ContainsFunc(risks, func(r api.Risk) bool { return r.Protection == api.RiskSnapshots }) {
		u.t.Errorf("the plan has the risks %+v", risks)
	}
	u.must("network delete lab --yes")
	if u.snapshotsOf("web")[0].Reason == "" {
		u.t.Error("the list shows no obstacle")
	}
	u.exits(statusError, "vm snapshot revert web first --yes")
	u.must("network create lab --driver isolated")
	if reason := u.snapshotsOf("web")[0].Reason; reason != "" {
		u.t.Errorf("the list still says: %s", reason)
	}
}

func (u *user) movesAVolumeWithSnapshots() {
	const move = "volume move web-root --pool fast"
	const both = " --delete-snapshots web.first,web.second"
	u.must("pool create fast")
	u.must("vm label web env=prod")
	u.must("vm snapshot create web second")
	u.exits(statusConflict, move, "web.first,web.second")
	u.exits(statusConflict, move+" --delete-snapshots web.first")
	u.exits(statusConflict, "volume move web-root --pool local"+both)
	u.deniedProd(`"snapshot"`, `"vm"`).exits(statusForbidden, move+both)
	answer := func(text string) int {
		var out bytes.Buffer
		a := newApp(strings.NewReader(text), &out, &out, func(name string) string { return u.env[name] })
		a.asking = true
		return run(u.t.Context(), a, strings.Fields(move))
	}
	if status := answer("n\n"); status != statusConflict {
		u.t.Errorf("status %d after no", status)
	}
	risks := u.planOf(move + both).Risks
	if !slices.ContainsFunc(risks, func(r api.Risk) bool { return r.Protection == api.RiskSnapshots }) {
		u.t.Errorf("the plan has the risks %+v", risks)
	}
	if left := u.snapshotsOf("web"); len(left) != 2 || left[0].State != api.SnapshotReady {
		u.t.Fatalf("refused moves have left %+v", left)
	}
	if status := answer("y\n"); status != 0 || len(u.snapshotsOf("web")) != 0 {
		u.t.Errorf("status %d after yes, with the snapshots %+v", status, u.snapshotsOf("web"))
	}
	u.says("volume show web-root", "fast")
}

func (u *user) clonesAndExports() {
	tasks := u.must("task list -o json").out
	u.exits(statusError, "vm clone web linked --linked")
	u.exits(statusConflict, "vm clone web erp")
	if now := u.must("task list -o json").out; now != tasks {
		u.t.Errorf("a refused clone has started a task:\n%s", now)
	}
	u.must("node cordon node1")
	u.must("vm clone web unplaced")
	u.must("vm export unplaced --out " + filepath.Join(u.t.TempDir(), "export"))
	var row vmRow
	decodeJSON(u.t, u.must("vm show unplaced -o json"), &row)
	if row.Instance != nil && row.Instance.Owner != "" {
		u.t.Errorf("the exported VM is on %s", row.Instance.Owner)
	}
}

func (u *user) describesASnapshot() {
	u.must("vm create noted --memory 128MiB --disk 16MiB --wait")
	u.failsWith(statusError, "vm snapshot create noted long --description "+strings.Repeat("x", api.TextLengthMax+1), "description")
	u.must("vm snapshot create noted first --description KB5034441")
	if all := u.snapshotsOf("noted"); len(all) != 1 || all[0].Description != "KB5034441" {
		u.t.Errorf("snapshots: %+v", all)
	}
}
