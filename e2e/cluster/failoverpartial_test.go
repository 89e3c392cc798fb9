//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/reals3"
	"github.com/debvisor/debvisor/plugins/sim"
)

// replicatedVMs starts two regions with a plan "shop". The disk of each VM holds the VM's name.
func replicatedVMs(t *testing.T, westNodes int, names ...string) (east, west *dcRegion) {
	east = startDC(t, "east", 1)
	west = startDC(t, "west", westNodes)
	pairDCs(t, east.Cluster, west.Cluster)
	for _, name := range names {
		east.createVM(name)
	}
	east.do("replication setup shop --to west --rpo 1h --vms " + strings.Join(names, ","))
	east.syncTo(west)
	return east, west
}

func (r *dcRegion) do(command string) harness.Result {
	r.t.Helper()
	return r.Must(strings.Fields(command)...)
}

func (r *dcRegion) fails(command string) harness.Result {
	r.t.Helper()
	result := r.Run(strings.Fields(command)...)
	if result.Status == 0 {
		r.t.Fatalf("%s succeeds in the %s: %v", command, r.name, result)
	}
	return result
}

func (r *dcRegion) createVM(name string) {
	r.do("vm create " + name + " --memory 64MiB --disk 8MiB --firmware uefi")
	r.write(name+"-root", name)
}

// sendPoint waits for a new point, but not until the standbys hold it.
func (r *dcRegion) sendPoint() {
	r.t.Helper()
	r.do("replication sync shop --wait=false")
	harness.Until(r.t, time.Minute, "the target has the point", func() (bool, string) {
		rep := r.replication("shop")
		return rep.Targets[0].Covers > rep.Wanted, rep.Targets[0].Error
	})
}

// syncTo sends a point, and has a test wait until the standbys hold it.
func (r *dcRegion) syncTo(target *dcRegion) {
	r.t.Helper()
	r.do("replication sync shop")
	target.do("failover test shop --yes")
}

func (r *dcRegion) runs(names ...string) {
	r.t.Helper()
	harness.Until(r.t, time.Minute, fmt.Sprint(r.name, " runs ", names), func() (bool, string) {
		all, err := client.Resource[api.Instance](r.conn, api.KindInstance).All(r.t.Context(), client.ListOptions{})
		if err != nil {
			return false, err.Error()
		}
		var running []string
		for _, i := range all.Items {
			if i.State == api.InstanceRunning {
				running = append(running, strings.TrimPrefix(i.VM, "default/"))
			}
		}
		slices.Sort(running)
		return slices.Equal(running, names), fmt.Sprint(running)
	})
}

func (r *dcRegion) waits(names ...string) {
	r.t.Helper()
	var got []string
	for _, w := range r.replication("shop").Waiting {
		got = append(got, w.Name)
	}
	if !slices.Equal(slices.Sorted(slices.Values(got)), names) {
		r.t.Fatalf("the waiting VMs of the %s are %+v, want %v", r.name, r.replication("shop").Waiting, names)
	}
}

func (r *dcRegion) files(pattern string) []string {
	found, err := filepath.Glob(filepath.Join(r.Dir, "node*", "data", pattern))
	r.check(err)
	return found
}

func (r *dcRegion) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// nodeOf is the node whose directory has a file.
func (r *dcRegion) nodeOf(file string) *harness.Node {
	name, _, _ := strings.Cut(strings.TrimPrefix(file, r.Dir+"/"), "/")
	return r.Node(name)
}

// holdFetches keeps the only node from reading new points until the returned function is called.
func (r *dcRegion) holdFetches() (release func()) {
	spool := r.files("backup-cache/standby")[0]
	r.check(os.Rename(spool, spool+".held"))
	r.check(os.WriteFile(spool, nil, 0o600))
	return func() {
		r.check(os.Remove(spool))
		r.check(os.Rename(spool+".held", spool))
	}
}

func TestChosenVMsFailOverAndTheOthersAreRetriedOrReturn(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "a", "b", "c")
	east.fails("failover execute shop --yes --vms a,typo")
	east.fails("failover retry shop")
	east.write("b-root", "last of b")
	east.write("c-root", "last of c")
	east.do("failover execute shop --yes --vms a")
	west.runs("a")
	east.runs()
	west.waits("b", "c")
	west.fails("vm create c --memory 64MiB")
	west.fails("failover retry shop --vms a")
	west.do("replication setup shop --rpo 2h")
	west.do("replication sync shop")
	east.do("failover retry shop --vms b")
	west.runs("a", "b")
	west.holds("b-root", "last of b")
	west.write("b-root", "written in the west")

	west.do("failover back shop --yes")
	east.runs("a", "b", "c")
	west.runs()
	east.holds("b-root", "written in the west")
	east.holds("c-root", "last of c")
	east.syncTo(west)
	east.waits()
	west.waits()
}

func TestAForcedFailoverKeepsVMsAndDisksThatItsPointLacks(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "gone", "web")
	point := west.replication("shop").Point(0).Number
	east.createVM("mail")
	east.do("vm disk add web sent --size 8MiB")
	east.write("web-sent", "sent")
	east.do("volume resize web-root --size 16MiB")
	east.write("web-root", "after the point")
	east.do("replication setup shop --vms gone,web,mail")
	east.syncTo(west)
	west.holds("web-root", "after the point")
	east.createVM("new")
	east.do("vm protect new")
	east.do("vm disk add web unsent --size 8MiB")
	east.write("web-unsent", "unsent")
	east.do("vm disk add web both --size 8MiB")
	east.write("web-both", "east")
	east.do("replication setup shop --vms gone,web,mail,new")
	east.Nodes[0].Stop()

	west.do(fmt.Sprint("failover execute shop --force --yes --point ", point))
	west.waits("mail")
	west.holds("web-root", "web")
	west.holds("web-sent", "sent")
	west.do("vm delete gone --yes")
	west.do("vm disk add web both --size 8MiB")
	west.write("web-both", "west")
	east.Nodes[0].Continue()
	east.awaitRetired("shop")
	west.do("failover back shop --yes")
	east.runs("mail", "new", "web")
	for volume, text := range map[string]string{"web-root": "web", "web-sent": "sent", "web-unsent": "unsent", "new-root": "new",
		"web-both": "west", "web-both-kept": "east"} {
		east.holds(volume, text)
	}
	east.syncTo(west)
	west.holds("new-root", "new")
	west.holds("web-unsent", "unsent")
}

func TestADeadHostWithTheStoreBlocksNeitherFailoverNorFailback(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 3, "a", "b", "c")
	store := west.files("recovery-points/*")[0]
	state, _, err := client.Resource[api.BackupStoreState](west.conn, api.KindBackupStoreState).Get(t.Context(), "", "from-east",
		client.ReadOptions{})
	west.check(err)
	dead := west.Node(state.Node)
	var intact, lost []string
	for _, name := range []string{"a", "b", "c"} {
		if west.nodeOf(west.disk(name+"-root")) == dead {
			lost = append(lost, name)
		} else {
			intact = append(intact, name)
		}
	}
	west.runs() // a dead node could not report the end of the test's clones
	dead.Kill()
	west.check(os.RemoveAll(store))
	harness.Until(t, time.Minute, "the node is lost", func() (bool, string) {
		n, _, err := client.Resource[api.Node](west.conn, api.KindNode).Get(t.Context(), "", dead.Name, client.ReadOptions{})
		return err == nil && n.Lease != api.NodeLive, fmt.Sprint(err)
	})
	west.fails("failover execute shop --force --yes")
	west.runs(intact...)
	west.waits(lost...)
	west.fails("failover retry shop")
	east.awaitRetired("shop")
	west.do("failover back shop --yes")
	east.runs("a", "b", "c")

	east.do("failover execute shop --yes") // needs a new store, and new volumes for the lost ones
	west.runs("a", "b", "c")
	west.holds(lost[0]+"-root", lost[0])
}

func TestIntactStandbysStartWhenANewerPointIsLostWithItsStore(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "grown", "written")
	release := west.holdFetches()
	east.do("volume resize grown-root --size 16MiB")
	east.write("written-root", "never applied")
	east.sendPoint()
	west.check(os.RemoveAll(west.files("recovery-points/*")[0]))
	release()
	hasText(t, east.Run("replication", "sync", "shop").Stderr, "region update east --store")
	east.Shutdown()
	west.do("failover execute shop --force --yes")
	west.runs("grown", "written")
	west.holds("grown-root", "grown")
	west.holds("written-root", "written")
}

func TestTheNextRoundHealsADamagedPoint(t *testing.T) {
	t.Parallel()
	const packs = "recovery-points/*/data/default/packs/*/*"
	east, west := replicatedVMs(t, 1, "db")
	before := west.files(packs)
	release := west.holdFetches()
	noise := make([]byte, api.MiB)
	_, _ = rand.Read(noise) // it never fails
	east.write("db-root", "new")
	east.check(sim.WriteBytes(east.disk("db-root"), 6*api.MiB, noise))
	east.sendPoint()
	for _, pack := range west.files(packs) {
		data, err := os.ReadFile(pack)
		west.check(err)
		if !slices.Contains(before, pack) && len(data) > len(noise) {
			data[len(data)/2] ^= 1
			west.check(os.Remove(pack))
			west.check(os.WriteFile(pack, data, 0o600))
		}
	}
	release()
	harness.Until(t, time.Minute, "the damage is recorded", func() (bool, string) {
		var all []api.Backup
		decode(t, west.do("backup list -o json"), &all)
		problem := west.replication("shop").Error
		return problem != "" && slices.ContainsFunc(all, func(b api.Backup) bool { return b.Damage != "" }), problem
	})
	west.holds("db-root", "db")
	east.syncTo(west)
	got, err := sim.ReadBytes(west.disk("db-root"))
	west.check(err)
	if !bytes.Equal(got[6*api.MiB:7*api.MiB], noise) {
		t.Error("the standby lacks the block that was damaged")
	}
}

func TestAVMWithoutItsNetworkWaitsAlone(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "db")
	east.do("network create prod --driver isolated")
	west.do("network create prod --driver isolated")
	east.do("vm create web --memory 64MiB --disk 8MiB --network prod")
	east.do("replication setup shop --vms db,web")
	east.syncTo(west)
	west.do("network delete prod --yes")
	east.fails("failover execute shop --yes")
	east.runs("db", "web")
	west.fails("failover execute shop --force --yes")
	west.runs("db")
	west.waits("web")
	west.do("network create prod --driver isolated")
	west.do("failover retry shop")
	west.runs("db", "web")
}

func TestAKeptTestRunsUntilItIsEndedOrAFailoverBegins(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "db")
	for _, ends := range []*dcRegion{east, west} {
		ends.do("failover test shop --keep --yes")
		clone := west.replication("shop").Clones.VMs[0]
		east.write("db-root", clone)
		east.do("replication sync shop")
		harness.Until(t, time.Minute, "replication continues", func() (bool, string) {
			got, _ := sim.ReadVolume(west.disk("db-root"))
			return got == clone, got
		})
		west.runs(clone)
		ends.fails("failover test shop --yes")
		ends.do("failover end-test shop --yes")
		west.runs()
	}
	west.fails("failover end-test shop --yes")
	west.do("failover test shop --keep --yes")
	east.do("failover execute shop --yes")
	west.runs("db")
}

func TestADeletedPlanReplicatesAgainAndUsesTheTrash(t *testing.T) {
	t.Parallel()
	east, west := replicatedVMs(t, 1, "db", "web")
	standby := west.disk("db-root")
	index := east.replication("shop").Modified
	east.do("replication delete shop --yes")
	east.do(fmt.Sprint("revert recovery_plan/shop --yes --to ", index))
	east.syncTo(west)
	east.do("replication delete shop --yes")
	east.do("replication setup shop --to west --rpo 1h --vms db")
	east.write("db-root", "again")
	east.syncTo(west)
	if west.disk("db-root") != standby {
		t.Error("the standby was written again")
	}
	contains(t, west.do("replication delete shop --plan"), "standby volume db-root")
	west.do("replication delete shop --yes")
	for volume, text := range map[string]string{"db-root": "again", "web-root": "web"} {
		west.do("trash restore volume/" + volume)
		west.holds(volume, text)
	}
}

const declaredShop = `
volume "data" {
  pool = "local"
  size = "8MiB"
}
vm "db" {
  cpus   = 1
  memory = "64MiB"
  disk "root" {
    image = "base"
    size  = "8MiB"
  }
  disk "data" { volume = "data" }
}
recovery_plan "shop" {
  vms        = ["db"]
  to         = ["west"]
  keep_daily = 3
}`

func TestAFileDescribesItsVMThroughFailoverAndFailback(t *testing.T) {
	t.Parallel()
	east := startDC(t, "east", 1)
	west := startDC(t, "west", 1)
	pairDCs(t, east.Cluster, west.Cluster)
	file := filepath.Join(t.TempDir(), "shop.hcl")
	east.check(os.WriteFile(file+".raw", make([]byte, api.MiB), 0o600))
	east.do("image create base --file " + file + ".raw")
	flags := " --prune --set shop -f " + file
	unchanged := func() {
		t.Helper()
		for _, r := range []*dcRegion{east, west} {
			var plan struct {
				Changes []struct{ Fields []api.FieldChange }
			}
			result := r.Run(strings.Fields("plan -o json" + flags)...)
			decode(t, result, &plan)
			for _, c := range plan.Changes {
				if len(c.Fields) != 1 || c.Fields[0].Field != "labels."+api.ManagedLabel {
					t.Fatalf("the %s plans %v", r.name, result)
				}
			}
			r.do("apply --yes" + flags)
		}
	}
	east.check(os.WriteFile(file, []byte(declaredShop), 0o600))
	east.do("apply --yes" + flags)
	east.write("data", "rows")
	original := east.disk("data")
	east.syncTo(west)
	unchanged()
	east.do("failover execute shop --yes")
	unchanged()
	west.syncTo(east)
	unchanged()
	west.holds("data", "rows")

	edited := strings.NewReplacer("8MiB", "16MiB", `"data" }`, "\"data\" }\ndisk \"log\" { size = \"8MiB\" }").Replace(declaredShop)
	west.check(os.WriteFile(file, []byte(edited), 0o600))
	west.do("apply --yes" + flags)
	west.syncTo(east)
	west.write("data", "more rows")
	west.write("db-log", "log")
	west.do("failover back shop --yes")
	unchanged()
	east.holds("data", "more rows")
	east.holds("db-log", "log")
	if east.disk("data") != original {
		t.Error("the grown volume was replaced")
	}
}

func TestPointsInALockedBucketAreLocked(t *testing.T) {
	t.Parallel()
	s3 := reals3.Start(t)
	east, west := replicatedVMs(t, 1, "db")
	credential := filepath.Join(t.TempDir(), "credential")
	west.check(os.WriteFile(credential, []byte(s3.Credential), 0o600))
	west.Nodes[0].Configure(`outbound_allow = ["127.0.0.0/8"]`)
	west.do("secret put s3 --file " + credential)
	url := s3.Bucket("vms", true)
	west.do("backup-store create vault --credential s3 --lock 1d --url " + url + " --recovery-key-out " + credential + ".key")
	west.do("region update east --store vault")
	east.do("replication setup shop --keep 1")
	for _, text := range []string{"one", "two", "three"} {
		east.write("db-root", text)
		east.syncTo(west)
		west.holds("db-root", text)
	}
	west.do("backup-store gc vault")
	var all []api.Backup
	decode(t, west.do("backup list -o json"), &all)
	locked := slices.DeleteFunc(all, func(b api.Backup) bool { return !b.Good() || !b.LockedUntil.After(time.Now()) })
	if len(locked) != 3 {
		t.Errorf("the locked points are %+v", locked)
	}
}
