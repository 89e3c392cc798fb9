package lifecycle_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins"
)

const (
	rehearsalPause = 200 * time.Millisecond // in which the spare host can act on a command
	rehearsalEnd   = 3 * time.Second        // in which its trash expires
)

// rehearse restores the cluster backup on a spare host that sees the shared pools and the stores, and never confirms it. Any command
// there may be accepted or refused, but no byte of that storage may change. The original cluster's guests keep running.
// Its agents are down meanwhile, so that each change comes from the spare host.
func (w *world) rehearse() {
	r := w.east
	if w.west != nil || !slices.ContainsFunc(w.guests, w.hasSharedDisk) {
		return
	}
	var changes, deletions []string
	for _, g := range filter(w.guests, w.hasSharedDisk) {
		changes = append(changes, w.changesOf(g)...)
		deletions = append(deletions, fmt.Sprintf("vm delete %s --purge=%t --yes", g.name, w.coin()))
	}
	deletions = append(deletions, "volume delete ledger --yes", "image delete base --yes")
	if w.coin() {
		deletions = append(deletions, "trash purge --all --yes")
	} else { // an item gets its expiry when it is deleted
		deletions = slices.Insert(deletions, 0, "cluster set --trash-retention 1s")
	}
	w.random.Shuffle(len(changes), func(i, j int) { changes[i], changes[j] = changes[j], changes[i] })
	w.run(r, "backup-store backup-cluster vault")
	for _, g := range filter(w.guests, running) {
		w.writeEverywhere(g)
	}
	eventually(w.checkIdle)
	w.note("# the agents of %s stop", r.name)
	for _, n := range r.Nodes {
		n.Kill()
	}

	before := w.hashSharedStorage()
	spare := w.startRehearsal()
	w.checkSharedStorage(before)
	for _, line := range slices.Concat(changes, deletions) {
		w.try(spare, "%s", line)
		harness.Pause(rehearsalPause)
		w.checkSharedStorage(before)
	}
	harness.Pause(rehearsalEnd)
	spare.cutPower(spare.Nodes...)
	w.checkSharedStorage(before)
	boot(r.Nodes...)
	r.awaitNodes()
	w.awaitGuests(r)
}

// changesOf gives a guest a snapshot and a backup, and lists commands that would write to its shared pool.
func (w *world) changesOf(g *guest) []string {
	disk := pick(w, w.disksIn(g, sharedPools...))
	pool := w.locate(g)[disk].pool
	w.setPower(g, true) // a VM without a node cannot take a snapshot
	snapshot := w.snapshotOf(g).name
	backup := w.backUpGuest(g).name
	lines := []string{
		"vm start VM", "vm stop VM --force", "vm disk resize VM DISK --size +1MiB", "vm disk attach VM added --size 1MiB --pool POOL",
		"vm snapshot create VM rehearsed", "vm snapshot revert VM SNAPSHOT --yes", "vm snapshot delete VM SNAPSHOT --yes",
		"backup restore BACKUP --replace --no-safety-backup --yes", "backup restore BACKUP --name VM-restored",
		"backup create VM --store vault",
		"vm clone VM VM-clone", "vm create VM-new --memory 128MiB --disk 1MiB --network none --pool POOL", "volume move VOLUME --pool fast",
	}
	values := strings.NewReplacer("VM", g.name, "DISK", disk, "POOL", pool, "SNAPSHOT", snapshot,
		"BACKUP", backup, "VOLUME", g.volumeOf(disk))
	for i, line := range lines {
		lines[i] = values.Replace(line) + " --no-wait"
	}
	return lines
}

// startRehearsal returns a restored cluster on one new host, once that has found its pools.
func (w *world) startRehearsal() *region {
	spare := w.buildRegion(w.east.name, layout{zones: []string{""}})
	spare.name = "rehearsal"
	host := spare.Nodes[0]
	config, err := os.ReadFile(host.ConfigFile())
	check(err)
	sameSAN := strings.ReplaceAll(string(config), sanDir(host), sanDir(w.east.Nodes[0]))
	check(os.WriteFile(host.ConfigFile(), []byte(sameSAN), 0o600))
	file, passphrase := w.extractState("vault")
	w.run(spare, "cluster restore %s --passphrase-file %s %s --name %s", file, passphrase, spare.flags[host],
		pick(w, []string{"spare", host.Name}))
	spare.ReadKey(w.path(w.east.name + "-admin.key"))
	spare.client = spare.Client(time.Minute)
	boot(host)
	spare.awaitNodes()
	eventually(func() {
		found := func(stored api.Replica) bool {
			return stored.Kind == api.KindVolume && slices.Contains(sharedPools, stored.Pool) && stored.State == api.ReplicaReady
		}
		if !slices.ContainsFunc(list[api.Replica](spare, "replicas"), found) {
			fail("a rehearsal does not find the shared disks", "%v", spare.Run("volume", "list"))
		}
	})
	return spare
}

// hashSharedStorage returns a hash of each file in the shared pools and in the stores, by path.
func (w *world) hashSharedStorage() map[string]string {
	hashes := map[string]string{}
	for _, dir := range []string{w.east.storageOf("nas"), w.east.storageOf("san"), w.path("vault"), w.path("offsite")} {
		check(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) { // the scenario has no such pool, or the comparison will miss the file
				return nil
			}
			if err == nil && entry.Type().IsRegular() {
				hashes[path] = hashSparse(path)
			}
			return err
		}))
	}
	return hashes
}

// hashSparse skips blocks of zeros, because a mere read can change whether the file system calls them holes.
func hashSparse(path string) string {
	f, err := os.Open(path)
	check(err)
	defer func() { check(f.Close()) }()
	info, err := f.Stat()
	check(err)
	hash := sha256.New()
	block := make([]byte, blockBytes)
	for _, r := range allocatedIn(f, plugins.Range{Length: info.Size()}) {
		for at := r.Offset; at < r.Offset+r.Length; at += blockBytes {
			n, err := f.ReadAt(block, at)
			if !errors.Is(err, io.EOF) {
				check(err)
			}
			if data := withoutZeros(block[:n]); len(data) > 0 {
				_, _ = fmt.Fprintf(hash, "%d %d %s", at, len(data), data)
			}
		}
	}
	return fmt.Sprint(info.Size(), hash.Sum(nil))
}

func (w *world) checkSharedStorage(before map[string]string) {
	now := w.hashSharedStorage()
	var changed []string
	for _, path := range slices.Concat(slices.Collect(maps.Keys(before)), slices.Collect(maps.Keys(now))) {
		if before[path] != now[path] {
			changed = append(changed, path)
		}
	}
	slices.Sort(changed)
	if len(changed) > 0 {
		fail("an unconfirmed cluster writes to shared storage", "%s", strings.Join(slices.Compact(changed), "\n"))
	}
}
