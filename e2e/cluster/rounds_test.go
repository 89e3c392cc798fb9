//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins/sim"
)

const storeBlockBytes = 256 << 10

// replicated is a cluster whose VM web has a standby.
type replicated struct {
	*harness.Cluster
	t *testing.T
}

// startReplicated runs web on the simulator, with 8 MiB of data that its standby has.
func startReplicated(t *testing.T, settings string) replicated {
	t.Helper()
	r := replicated{harness.Start(t, harness.Options{}), t}
	r.apply(`vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = "16MiB" }
  standby { rpo = "1h" }
  ` + settings + "\n}")
	r.write(0, 8*api.MiB)
	r.sync()
	return r
}

func (r replicated) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r replicated) apply(text string) {
	r.t.Helper()
	file := filepath.Join(r.t.TempDir(), "web.hcl")
	r.check(os.WriteFile(file, []byte(text), 0o600))
	r.Must("apply", "-f", file)
}

func (r replicated) status() api.StandbyStatus {
	r.t.Helper()
	var all []api.StandbyStatus
	decode(r.t, r.Must("standby", "list", "web", "-o", "json"), &all)
	return all[0]
}

func (r replicated) volumeID(name string) string {
	r.t.Helper()
	var v api.Volume
	decode(r.t, r.Must("volume", "show", name, "-o", "json"), &v)
	return v.ID
}

func (r replicated) glob(parts ...string) []string {
	r.t.Helper()
	found, err := filepath.Glob(filepath.Join(parts...))
	r.check(err)
	return found
}

func (r replicated) file(volume string) string {
	r.t.Helper()
	return r.glob(r.Dir, "node*/data/pools/*/volumes", r.volumeID(volume)+"*")[0]
}

// store is the directory of a node's newest store for standbys.
func (r replicated) store(node string) string {
	r.t.Helper()
	all, err := client.Resource[api.BackupStore](r.Client(time.Minute), api.KindBackupStore).All(r.t.Context(), client.ListOptions{})
	r.check(err)
	var newest api.BackupStore
	for _, s := range all.Items {
		if s.Node == node && s.ForStandbys() && s.Created > newest.Created {
			newest = s
		}
	}
	if newest.URL == "" {
		r.t.Fatalf("%s has no store", node)
	}
	return newest.URL
}

func randomBytes(size int64) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data)
	return data
}

func (r replicated) write(offset, size int64) {
	r.t.Helper()
	r.check(sim.WriteBytes(r.file("web-root"), offset, randomBytes(size)))
}

func (r replicated) read(volume string) []byte {
	r.t.Helper()
	data, err := sim.ReadBytes(r.file(volume))
	r.check(err)
	return bytes.TrimRight(data, "\x00")
}

// sync runs a round, and compares the standby with the VM's disk.
func (r replicated) sync() api.StandbyStatus {
	r.t.Helper()
	r.Must("standby", "sync", "web")
	s := r.status()
	if !bytes.Equal(r.read("web-root"), r.read(s.Volumes[0])) {
		r.t.Fatalf("the standby differs from the disk: %+v", s)
	}
	return s
}

// heals is sync after a fault, which may fail a round.
func (r replicated) heals() {
	r.t.Helper()
	harness.Until(r.t, time.Minute, "a round succeeds", func() (bool, string) {
		result := r.Run("standby", "sync", "web")
		return result.Status == 0, result.String()
	})
	r.sync()
}

// failsHarmlessly runs a round that must fail, and leave the standby as it was.
func (r replicated) failsHarmlessly() {
	r.t.Helper()
	volume := r.status().Volumes[0]
	before := r.read(volume)
	result := r.Run("standby", "sync", "web")
	if result.Status == 0 || r.status().Loss == nil || !bytes.Equal(before, r.read(volume)) {
		r.t.Fatalf("%v\n%+v", result, r.status())
	}
	r.t.Log(result.Stderr)
}

func treeSize(dirs ...string) (files int, size int64) {
	for _, dir := range dirs {
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() { // a collection deletes files meanwhile
				files++
				size += info.Size()
			}
			return nil
		})
	}
	return files, size
}

func TestAThousandRoundsLeaveTheStoreBounded(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	disk := r.file("web-root")
	store := r.store(r.status().Node)
	_, logBytes := treeSize(r.glob(r.Dir, "node*/log")...)
	conn := r.Client(time.Minute)
	var peakFiles int
	var peakBytes int64
	for round := range int64(1000) {
		r.check(sim.WriteBytes(disk, round*7%32*storeBlockBytes, randomBytes(storeBlockBytes)))
		action, err := conn.SyncStandby(t.Context(), api.DefaultTenant, "web", api.StandbySyncArgs{})
		r.check(err)
		task, err := conn.WaitTask(t.Context(), action.Task.Name, func(*api.Task) {})
		if err != nil || task.State != api.TaskDone {
			t.Fatalf("round %d: %v, %+v", round, err, task)
		}
		files, size := treeSize(store)
		peakFiles = max(peakFiles, files)
		peakBytes = max(peakBytes, size)
	}
	r.sync()
	cacheFiles, cacheBytes := treeSize(r.glob(r.Dir, "node*/data/backup-cache")...)
	_, logged := treeSize(r.glob(r.Dir, "node*/log")...)
	t.Logf("store: at most %d files and %s; caches: %d files and %s; logged: %s", peakFiles, api.FormatSize(peakBytes),
		cacheFiles, api.FormatSize(cacheBytes), api.FormatSize(logged-logBytes))
	if peakFiles > 750 || peakBytes > 96*api.MiB || cacheFiles > 30 || cacheBytes > api.MiB {
		t.Error("the store or a cache grows with the rounds")
	}
	var backups []api.Backup
	decode(t, r.Must("backup", "list", "-o", "json"), &backups)
	if len(backups) > 0 {
		t.Errorf("points were imported as backups: %+v", backups)
	}
}

func TestRoundsSurviveFaultsOfTheStandbysNode(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	node := r.status().Node
	t.Log("a damaged block is needed at another offset")
	for _, pack := range r.glob(r.store(node), "data/default/packs/*/*") {
		data, err := os.ReadFile(pack)
		r.check(err)
		clear(data[:len(data)*9/10]) // the trailer stays
		r.check(os.WriteFile(pack, data, 0o600))
	}
	r.check(sim.WriteBytes(r.file("web-root"), 8*api.MiB, r.read("web-root")[:2*api.MiB]))
	r.failsHarmlessly()
	r.sync()

	t.Log("the held point is unreadable, and the guest has discarded data")
	for _, manifest := range r.glob(r.store(node), "data/default/manifests/*") {
		r.check(os.WriteFile(manifest, []byte("damaged"), 0o600))
	}
	r.check(sim.WriteBytes(r.file("web-root"), api.MiB, make([]byte, api.MiB)))
	r.sync()
	r.Must("backup-store", "gc", "standby-"+node)

	t.Log("the pool is full")
	spaceFile := filepath.Join(r.Node(node).DataDir(), "pools/local", sim.SpaceFile)
	space, err := json.Marshal(sim.Space{SizeBytes: api.GiB, UsedBytes: api.GiB - 8*api.MiB})
	r.check(err)
	r.check(os.WriteFile(spaceFile, space, 0o600))
	r.write(0, api.MiB)
	r.failsHarmlessly()
	r.check(os.Remove(spaceFile))
	r.heals()

	t.Log("the store would use the pool's reserve")
	r.Must("pool", "set", "local", "--reserve", "1000TiB")
	r.write(0, api.MiB)
	r.failsHarmlessly()
	r.Must("pool", "set", "local", "--reserve", "0")
	r.sync()

	t.Log("the store is gone")
	r.check(os.RemoveAll(r.store(node)))
	r.write(0, api.MiB)
	r.heals()

	t.Log("the standby's volume is gone")
	r.check(os.Remove(r.file(r.status().Volumes[0])))
	r.heals()

	t.Log("either agent is killed during a round")
	for i := range 6 {
		s := r.status()
		r.write(0, 12*api.MiB)
		r.Must("standby", "sync", "web", "--no-wait")
		harness.Pause(time.Duration(i) * 60 * time.Millisecond)
		n := r.Node([]string{s.From, s.Node}[i%2])
		n.Kill()
		n.Start()
		n.Ready(time.Minute)
		r.heals()
	}
}

func TestRoundsFollowTheVM(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "firmware = \"uefi\"\ntpm = true")
	sendsLittle := func(after string) {
		t.Helper()
		store := r.store(r.status().Node)
		if _, size := treeSize(store); size > 12*api.MiB {
			t.Errorf("after %s, the store has %s", after, api.FormatSize(size))
		}
	}
	snapshot := r.read("web-root")
	r.Must("vm", "snapshot", "create", "web", "early")
	for range 2 {
		r.write(0, storeBlockBytes)
		data := r.read("web-root")
		r.Must("standby", "promote", "web", "--yes")
		if !bytes.Equal(data, r.read("web-root")) {
			t.Fatal("the promotion has lost writes")
		}
		r.sync()
		sendsLittle("a promotion")
	}
	r.Must("vm", "snapshot", "revert", "web", "early", "--safety=false", "--yes")
	s := r.sync()
	if !bytes.Equal(snapshot, r.read("web-root")) {
		t.Error("the snapshot has not survived two promotions")
	}
	r.Must("vm", "snapshot", "delete", "web", "early", "--yes")
	r.Must("vm", "start", "web")
	r.Must("volume", "resize", "web-root", "--size", "32MiB")
	r.write(20*api.MiB, storeBlockBytes)
	r.sync()
	third := r.Nodes[slices.IndexFunc(r.Nodes, func(n *harness.Node) bool { return n.Name != s.From && n.Name != s.Node })]
	r.Must("vm", "migrate", "web", "--to", third.Name, "--copy-storage")
	harness.Until(t, time.Minute, "the former node has deleted the disk", func() (bool, string) {
		return len(r.glob(r.Node(s.From).DataDir(), "pools/*/volumes", r.volumeID("web-root")+"*")) == 0, ""
	})
	r.sync()
	sendsLittle("a migration")

	vault := t.TempDir()
	r.Must("backup-store", "create", "vault", "--url", vault+"/store", "--recovery-key-out", vault+"/key")
	task := slowBackup(t, r.Cluster, "slow", "1MiB")
	r.sync()
	r.Must("task", "wait", task.Name)

	copyID := r.volumeID(r.status().Volumes[0])
	r.Must("vm", "set", "web", "--no-standby")
	r.Must("trash", "purge", r.trashItem(copyID), "--yes")
	harness.Until(t, time.Minute, "only the backup's change mark is left", func() (bool, string) {
		record, err := os.ReadFile(r.file("web-root"))
		left := slices.Concat(r.glob(r.Dir, "node*/data/standby-sent/*"), r.glob(r.Dir, "node*/data/standby-written/*"))
		return err == nil && strings.Count(string(record), `"series"`) == 1 && len(left) == 0, fmt.Sprint(string(record), left)
	})
}

func TestRoundsLeaveNoGuestOnAPartialVolume(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	r.Must("standby", "promote", "web", "--yes")
	r.Must("vm", "stop", "web")
	marker := filepath.Join(r.Node(r.status().From).DataDir(), "standby-written", r.volumeID("web-root"))
	r.check(os.WriteFile(marker, []byte("partial"), 0o600)) // as if the cluster had been restored to an older state
	r.Must("vm", "start", "web", "--no-wait")
	conn := r.Client(time.Minute)
	harness.Until(t, time.Minute, "the start is refused", func() (bool, string) {
		i := instanceOf(t, conn, "web")
		return i.State == api.InstanceFailed && strings.Contains(i.Reason, "partial"), fmt.Sprintf("%+v", i)
	})
	r.check(os.Remove(marker))
	waitRunning(t, conn, "web", time.Minute)
}

// auditBytes is the size of the exported audit records that rounds could cause. It omits those of nodes and of the export itself.
func (r replicated) auditBytes() (size int) {
	file := filepath.Join(r.t.TempDir(), "audit")
	r.Must("audit", "export", "--out", file)
	records, err := os.ReadFile(file)
	r.check(err)
	related := regexp.MustCompile(`standby|default/web`)
	for record := range bytes.Lines(records) {
		if related.Match(record) {
			size += len(record)
		}
	}
	return size
}

func TestRoundsAddNothingToTheAuditLog(t *testing.T) {
	t.Parallel()
	r := startReplicated(t, "")
	r.Must("vm", "set", "web", "--standby-rpo", "30s")
	awaitRound := func() time.Duration {
		r.write(0, storeBlockBytes)
		last := r.status().SyncedAt
		return harness.Until(t, time.Minute, "a scheduled round has ended", func() (bool, string) {
			harness.Pause(500 * time.Millisecond)
			return r.status().SyncedAt.After(last), ""
		})
	}
	awaitRound()
	before := r.auditBytes()
	awaitRound()
	interval := awaitRound()
	after := r.auditBytes()
	if before == 0 || after != before {
		t.Errorf("two rounds have added %d bytes: %v", after-before, r.Run("audit", "list", "--last", "10"))
	}
	r.Must("backup-store", "gc", "standby-"+r.status().Node)
	t.Logf("a round every %v; a garbage collection adds %d bytes", interval, r.auditBytes()-after)
}
