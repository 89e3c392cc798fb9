//go:build e2e

package cluster_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/copies"
	"github.com/debvisor/debvisor/plugins/sim"
)

func (s *poolSite) prints(line, text string) {
	s.Helper()
	harness.Until(s, 2*time.Minute, line+" prints "+text, func() (bool, string) {
		r := s.c.Run(strings.Fields(line)...)
		return strings.Contains(r.Stdout, text), r.String()
	})
}

func (s *poolSite) contents() map[string]string {
	all := map[string]string{}
	s.check(filepath.WalkDir(s.storage, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		raw, err := os.ReadFile(path)
		all[path] = string(raw)
		return err
	}))
	return all
}

func TestALocalPoolOutlivesTheSystemDiskOfItsHost(t *testing.T) {
	s := newPoolSite(t, "--path DIR")
	s.create("db", "")
	s.backUp("db", "good")
	s.write("db", "ruined")
	s.run("backup-store backup-cluster vault")
	s.run("vm stop db")
	s.run("backup restore good --replace --start --yes")
	s.backUp("db", "last-night")
	s.write("db", "newest")
	s.loseHost(func() {})
	s.run("backup-store attach vault --url %[1]s/vault --recovery-key %[1]s/key --take-over", s.dir)
	s.run("cluster confirm-restore --yes")
	s.fails(api.EventVMDisksOutdated, "adopt-disks db")
	s.run("vm adopt-disks db")
	s.runsWith("db", "newest")
}

func TestAnUnconfirmedClusterWritesNothingToASharedPool(t *testing.T) {
	s := newPoolSite(t, "--shared --path DIR")
	for _, vm := range []string{"purged", "grown", "saved"} {
		s.create(vm, "")
		s.run("vm stop %s", vm)
	}
	purged := s.file("purged")
	s.run("backup-store backup-cluster vault")
	var before map[string]string
	s.loseHost(func() { before = s.contents() })
	s.prints("volume show purged-root -o json", `"ready"`)

	s.run("vm delete purged --purge --yes")
	s.run("volume resize grown-root --size 8MiB --no-wait")
	s.run("volume create new --pool vms --size 4MiB --node node1")
	s.refuses("vm snapshot create saved first --timeout 10s")
	s.prints("volume show new", "read-only until the restore")
	if after := s.contents(); !maps.Equal(before, after) {
		t.Fatalf("the pool had %v, and has %v", before, after)
	}

	s.prints("cluster confirm-restore --plan", "default/purged-root")
	s.run("cluster confirm-restore --yes")
	s.prints("volume show new -o json", `"ready"`)
	harness.Until(s, 2*time.Minute, "the purged disk is deleted", func() (bool, string) {
		_, err := os.Stat(purged)
		return os.IsNotExist(err), fmt.Sprint(err)
	})
}

func TestOnlyTheDiskThatWentBackInTimeIsReplaced(t *testing.T) {
	s := newPoolSite(t, "--shared --path DIR")
	s.create("db", "")
	s.run("vm disk attach db data --size 4MiB --pool local")
	var data api.Volume
	decode(t, s.run("volume show db-data -o json"), &data)
	dataFile := filepath.Join(s.host.DataDir(), "pools/local/volumes", data.ID+".qcow2")
	s.backUp("db", "sunday")
	putBack := s.copyStorage()
	s.retries("vm snapshot create db tuesday")
	s.backUp("db", "wednesday")
	s.check(sim.WriteVolume(dataFile, "thursday"))
	putBack()

	const advised = "vm recover db --from backup/wednesday"
	s.fails(api.EventWritesLeftBehind, advised)
	s.prints("vm snapshot list db", "disk root no longer has the snapshot")
	s.run("vm stop db")
	s.run(advised + " --yes")
	s.run("vm start db")
	s.runsWith("db", "wednesday")
	if got, err := sim.ReadVolume(dataFile); got != "thursday" {
		t.Errorf("the healthy disk has %q (%v)", got, err)
	}
}

func TestAnIncidentKnowsThatAPinnedVMCannotStart(t *testing.T) {
	t.Parallel()
	s := &poolSite{T: t, c: harness.Start(t, harness.Options{}), storage: t.TempDir()}
	s.run("pool create vms --shared --path %s", s.storage)
	lost := s.c.Others(s.c.Leader())[0]
	for _, vm := range []string{"pinned", "free"} {
		s.create(vm, "--node "+lost.Name)
	}
	s.c.Must("vm", "set", "free", "--node", "")
	end(t, lost)
	awaitIncident := func(want string) {
		t.Helper()
		harness.Until(t, 2*time.Minute, want, func() (bool, string) {
			var all []copies.Incident
			_, err := s.c.Client(10*time.Second).Call(t.Context(), "GET", "/v1/incidents", nil, nil, &all)
			if err != nil || len(all) != 1 {
				return false, fmt.Sprint(all, err)
			}
			got := all[0].Step
			for _, row := range all[0].VMs {
				if row.Blocked != "" && row.Pinned {
					got += " " + row.VM
				}
			}
			return got == want, fmt.Sprint(all)
		})
	}
	awaitIncident("confirm pinned")
	s.prints("node confirm-off "+lost.Name+" --plan", "vm default/free restarts on another node")
	if r := s.run("node confirm-off %s --plan", lost.Name); !strings.Contains(r.Stdout+r.Stderr, "debvisor vm set pinned --node ''") {
		t.Errorf("the plan does not advise unpinning: %s", r)
	}
	s.run("node confirm-off %s --reason unplugged --yes", lost.Name)
	awaitIncident("recover pinned")
	s.c.Must("vm", "set", "pinned", "--node", "")
	waitRunning(t, s.c.Client(10*time.Second), "pinned", time.Minute)
	awaitIncident("remove")
}

func TestMovingAStoreToANodeWithoutItWarns(t *testing.T) {
	t.Parallel()
	s := &poolSite{T: t, c: harness.Start(t, harness.Options{}), dir: t.TempDir()}
	s.run("backup-store create vault --url %[1]s/vault --node node1 --recovery-key-out %[1]s/key", s.dir)
	for _, missing := range []bool{false, true} {
		if missing {
			s.check(os.Rename(s.dir+"/vault", s.dir+"/away"))
		}
		r := s.run("backup-store set vault --node node2 --plan")
		if strings.Contains(r.Stdout+r.Stderr, "node node2 does not have") != missing {
			t.Errorf("missing: %t: %s", missing, r)
		}
	}
}
