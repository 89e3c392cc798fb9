//go:build linux

package cli

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func (u *user) vmNamed(name string) (vm api.VM) {
	decodeJSON(u.t, u.must("vm show "+name+" -o json"), &vm)
	return vm
}

// safetySnapshots lists those of a VM, the oldest first.
func (u *user) safetySnapshots(vm string) []api.Snapshot {
	all := slices.DeleteFunc(u.snapshotsOf(vm), func(s api.Snapshot) bool { return s.Why != api.SnapshotBySafety })
	slices.SortFunc(all, func(a, b api.Snapshot) int { return int(a.Created) - int(b.Created) })
	return all
}

func TestGoingBackKeepsOwnershipAndProtections(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("network create inside --driver nat --subnet 10.91.0.0/24")
	u.must("firewall create former --ingress tcp/22")
	u.must("firewall create only-https --ingress tcp/443")
	u.must("vm create web --memory 64MiB --disk 1MiB --network inside --label managed-by=trial")
	u.must("vm stop web --force")
	u.must("vm nic set web inside --firewall former")
	u.must("vm snapshot create web fresh")
	u.must("backup create web --name fresh")
	u.must("vm nic set web inside --firewall only-https")
	u.must("vm label web managed-by=prod tier=gold")
	u.must("vm set web --ha lease --priority 7 --description shop")

	for _, back := range []string{"vm snapshot revert web fresh", "backup restore fresh --replace --yes"} {
		u.must("vm set web --cpus 2")
		before := u.vmNamed("web")
		u.must(back)
		vm := u.vmNamed("web")
		if vm.CPUs != 1 || vm.HA != api.HALease || vm.Priority != 7 || vm.Description != "shop" ||
			!reflect.DeepEqual(vm.Labels, before.Labels) || !slices.Equal(vm.NICs[0].Firewalls, before.NICs[0].Firewalls) {
			t.Errorf("%s changed\n%+v to\n%+v", back, before, vm)
		}
	}
}

func TestARollbackCanBeUndone(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create db --memory 64MiB --disk 1MiB")
	u.must("vm stop db --force")
	u.must("vm snapshot create db old")
	u.must("vm disk attach db data --size 1MiB")
	u.must("vm disk attach db scratch --size 1MiB")
	u.must("vm set db --cpus 2")
	before, data := u.vmNamed("db"), u.idOf("volume", "db-data")

	u.says("vm snapshot revert db old", "use snapshot before-rollback-")
	safety := u.safetySnapshots("db")[0]
	if safety.Expires.Sub(safety.TakenAt) != api.TrashRetentionDefault || safety.Reason != "" {
		t.Errorf("the safety snapshot is %+v", safety)
	}
	u.must("vm delete db")
	u.must("trash restore vm/db")
	u.must("volume delete db-scratch-before-rollback")
	undo := "vm snapshot revert db " + safety.OwnName()
	u.eventually("the VM has a node", func() bool { return u.run(t, "vm", "snapshot", "revert", "db", "old", "--plan").status == 0 })
	u.warns(undo, "disk_missing", true)
	for _, retention := range []time.Duration{time.Hour, 72 * time.Hour} { // the second time, the VM already has the disk
		u.must(fmt.Sprintf("cluster set --trash-retention %v --yes", retention))
		u.must(undo)
		if vm := u.vmNamed("db"); vm.CPUs != 2 || !slices.Equal(vm.Disks, before.Disks[:2]) || u.idOf("volume", "db-data") != data {
			t.Errorf("after the undo, the VM has %d CPUs and the disks %+v, want %+v", vm.CPUs, vm.Disks, before.Disks[:2])
		}
		all := u.safetySnapshots("db")
		if last := all[len(all)-1]; last.Expires.Sub(last.TakenAt) != max(retention, 24*time.Hour) {
			t.Errorf("with a trash of %v, a snapshot of %v expires at %v", retention, last.TakenAt, last.Expires)
		}
	}
	u.must("vm delete db")
	u.exits(statusNotFound, "volume show db-data") // it was the VM's own again
}

func TestARollbackWithoutASafetySnapshot(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	expect := func(want int) {
		t.Helper()
		if got := u.safetySnapshots("db"); len(got) != want {
			t.Fatalf("got the safety snapshots %+v, want %d", got, want)
		}
	}
	u.must("vm create db --memory 64MiB --disk 1MiB --label env=test")
	u.must("vm stop db --force")
	u.must("vm snapshot create db old")
	u.exits(statusConflict, "vm snapshot revert db old --safety=false", "--yes")
	u.must("vm snapshot revert db old --safety=false --yes")
	expect(0)
	u.must("job schedule bare --action snapshot.revert --arg name=old --arg safety=false --vms env=test --yes")
	u.must("job execute bare --wait")
	expect(0)
	u.must("job schedule reset --action snapshot.revert --arg name=old --vms env=test --yes")
	u.must("job execute reset --wait")
	expect(1)

	u.must("tenant set default --quota-snapshots 2 --yes")
	u.must("vm set db --cpus 2")
	u.exits(statusConflict, "vm snapshot revert db old", "no safety snapshot can be taken", "--yes")
	c, err := u.app().client()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.RevertSnapshot(t.Context(), api.DefaultTenant, "db", "old", ""); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("the API's answer without consent: %v", err)
	}
	u.must("vm snapshot revert db old --yes")
	if cpus := u.vmNamed("db").CPUs; cpus != 1 {
		t.Errorf("after the rollback, the VM has %d CPUs", cpus)
	}
	u.must("job execute reset --wait")
	expect(1)
}
