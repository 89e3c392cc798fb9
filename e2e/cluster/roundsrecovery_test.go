//go:build e2e

package cluster_test

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

// trashItem is the name of the item that holds a volume.
func (r replicated) trashItem(volumeID string) string {
	r.t.Helper()
	var items []api.TrashItem
	decode(r.t, r.Must("trash", "list", "-o", "json"), &items)
	for _, item := range items {
		if item.OfID == volumeID {
			return item.Name
		}
	}
	r.t.Fatalf("volume %s is not in the trash", volumeID)
	return ""
}

func TestStandbyDamageIsRepairedByAScrubAndBeforeAFailover(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	s := r.status()
	want := r.read("web-root")
	damage := func() {
		r.check(sim.WriteBytes(r.file(s.Volumes[0]), api.MiB, randomBytes(10)))
		r.check(sim.WriteBytes(r.file(s.Volumes[0]), 15*api.MiB, randomBytes(10))) // in a hole
	}
	damage()
	r.Must("backup-store", "scrub", "standby-"+s.Node)
	if !bytes.Equal(want, r.read(s.Volumes[0])) || r.status().State != api.StandbyReady {
		t.Fatalf("the scrub has not repaired the standby: %+v", r.status())
	}
	damage()
	r.Node(s.From).Kill()
	harness.Until(t, time.Minute, "the node is confirmed off", func() (bool, string) {
		result := r.Run("node", "confirm-off", s.From, "--yes")
		return result.Status == 0, result.String()
	})
	file := r.file(s.Volumes[0])
	harness.Until(t, time.Minute, "the standby is repaired during its wait", func() (bool, string) {
		data, err := sim.ReadBytes(file)
		return err == nil && bytes.Equal(want, bytes.TrimRight(data, "\x00")), ""
	})
}

func TestStandbyReplacesADeadDiskInALiveHost(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	want := r.read("web-root")
	for _, before := range []string{"start", "stop"} {
		r.Must("vm", before, "web")
		r.heals()
		r.check(os.Remove(r.file("web-root")))
		r.Must("standby", "promote", "web", "--accept-loss", "--yes")
		if !bytes.Equal(want, r.read("web-root")) {
			t.Fatalf("after vm %s, the promotion has lost data", before)
		}
	}
}

func TestStandbyPlansNameTheSnapshotsThatTheyEnd(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	r.Must("vm", "snapshot", "create", "web", "precious")
	want := r.read("web-root")
	r.Must("standby", "promote", "web", "--yes")
	r.check(sim.WriteBytes(r.file("web-root"), api.MiB, randomBytes(10)))
	home := r.sync().Node
	for _, command := range []string{"node drain " + home, "node remove " + home, "vm set web --no-standby"} {
		plan := r.Run(strings.Fields(command + " --plan")...).String()
		if !strings.Contains(plan, "precious") || strings.Contains(plan, "recovery key") {
			t.Errorf("%s: %s", command, plan)
		}
	}
	listed := func(format string) bool {
		return strings.Contains(r.Run("backup-store", "list", "-o", format).Stdout, "standby-"+home)
	}
	if listed("table") || !listed("json") {
		t.Error("only the table should hide the stores for standbys")
	}
	// A migration onto the standby ends no snapshot, because it continues on the volume that holds them.
	r.Must("vm", "migrate", "web", "--copy-storage", "--to", home)
	r.Must("standby", "sync", "web")
	r.Must("vm", "snapshot", "revert", "web", "precious", "--yes")
	if !bytes.Equal(want, r.read("web-root")) {
		t.Error("the snapshot has other data after the migration")
	}
}

func TestAFullCopyToTheStandbyNodeKeepsItsSnapshotsInTheTrash(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	r.Must("vm", "snapshot", "create", "web", "precious")
	r.Must("standby", "promote", "web", "--yes")
	home := r.sync().Node
	r.Must("vm", "snapshot", "create", "web", "later") // the standby lacks it, so the whole disk is copied
	migrate := []string{"vm", "migrate", "web", "--copy-storage", "--to", home}
	if plan := r.Run(append(migrate, "--plan")...).String(); !strings.Contains(plan, "precious") {
		t.Errorf("the plan does not name the snapshot: %s", plan)
	}
	former := r.volumeID("web-root-standby")
	r.Must(append(migrate, "--yes")...)
	r.Must("standby", "sync", "web")
	r.trashItem(former)
}

func TestAnImmediateFailoverLeavesAnIntactCopyOfADamagedStandby(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	r.Must("vm", "set", "web", "--standby-wait", "0s")
	s := r.sync()
	want := r.read("web-root")
	r.check(sim.WriteBytes(r.file(s.Volumes[0]), api.MiB, randomBytes(10)))
	r.Node(s.From).Kill()
	harness.Until(t, time.Minute, "the node is confirmed off", func() (bool, string) {
		result := r.Run("node", "confirm-off", s.From, "--yes")
		return result.Status == 0, result.String()
	})
	harness.Until(t, time.Minute, "the VM has failed over", func() (bool, string) { return r.status().Promoted != nil, "" })
	r.Must("vm", "stop", "web")
	if kept := r.status().Promoted.Backup; kept != "" { // otherwise the repair was faster than the failover
		r.Must("backup-store", "gc", "standby-"+s.Node)
		t.Log(r.Must("vm", "recover", "web", "--from", kept, "--all-disks", "--yes"))
	}
	if !bytes.Equal(want, r.read("web-root")) {
		t.Error("the VM has damaged data")
	}
}
