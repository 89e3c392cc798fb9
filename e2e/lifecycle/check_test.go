package lifecycle_test

import (
	"bytes"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// check compares the product with the model.
func (w *world) check() {
	if slices.ContainsFunc(w.guests, func(g *guest) bool { return g.replicated && g.forked }) {
		w.sync() // the product sends a point then, and the model has to know the newest one
	}
	eventually(w.checkIdle)
	for _, g := range w.guests {
		w.checkDisks(g)
		w.checkPolicy(g)
		w.checkProtected(g)
		if g.file != "" {
			w.checkPlan(g.region, w.save(g.file, g.hcl()))
		}
		if g.file != "" && !w.atHome(g) {
			w.checkPlan(w.east, w.path(g.file))
		}
	}
	w.checkNothingIsGone()
	w.checkPlan(w.east, w.path("stores.hcl"))
	if result := w.extract(); result.Status != 0 {
		fail("the newest recovery key does not open the store", "%v", result)
	}
}

// warnedOf reports whether a plan of this step has a warning with that name.
func (w *world) warnedOf(name string) bool {
	return regexp.MustCompile(api.PlanWarning + ".*" + name).MatchString(w.plans)
}

func (w *world) checkIdle() {
	for _, r := range w.regions() {
		for _, task := range list[api.Task](r, "tasks") {
			if !task.Ended() && !r.awaitsDeadHost(task) {
				fail("a task does not end", "%s of %s in %s is %s: %s", task.Verb, task.Object, r.name, task.State, task.Step)
			}
		}
		for _, stored := range list[api.Replica](r, "replicas") {
			if stored.State == api.ReplicaReady && strings.HasPrefix(stored.Reason, "restoring") {
				fail("a live restore does not end", "%s in %s: %s", stored.Of, r.name, stored.Reason)
			}
		}
	}
}

// awaitsDeadHost is true for the maintenance of a host's own store for standbys, until that host returns or is removed.
func (r *region) awaitsDeadHost(task api.Task) bool {
	if task.Kind != api.KindBackupStore || task.State != api.TaskPending {
		return false
	}
	return slices.ContainsFunc(list[api.Node](r, "nodes"), func(n api.Node) bool {
		return n.ConfirmedOff && strings.HasPrefix(task.Object+"-", "standby-"+n.Name+"-")
	})
}

func (w *world) checkDisks(g *guest) {
	g.remember()
	g.compareFiles(w.locate(g))
	if g.running {
		w.checkInside(g)
	}
}

func (g *guest) compareFiles(files map[string]diskFile) {
	if names := slices.Sorted(maps.Keys(files)); !slices.Equal(names, g.disks.names()) {
		fail("a VM has other disks", "vm %s has %v, want %v", g.name, names, g.disks.names())
	}
	for name, file := range files {
		got := g.region.readVolume(file.path)
		compare("a disk has other bytes", "disk "+name+" of vm "+g.name, got, g.disks[name])
	}
}

var blockNumber = regexp.MustCompile(`<block \d+>`)

func compare(rule, subject string, got, want []byte) {
	if bytes.Equal(got, want) {
		return
	}
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	fail(rule, "%s has %d bytes, want %d; the first difference is at %d, near %q, want %q",
		subject, len(got), len(want), at, blockNumber.Find(got[at:]), blockNumber.Find(want[at:]))
}

// diskFile is where a disk is stored.
type diskFile struct {
	id   string // of the volume
	path string
	pool string
	host *harness.Node // nil: the pool is shared
}

// locate waits for locateNow, because a real guest pauses briefly for each backup and each round of its standby.
func (w *world) locate(g *guest) (files map[string]diskFile) {
	eventually(func() { files = w.locateNow(g) })
	return files
}

// locateNow finds the disks of a guest, and checks that the hosts use exactly those.
func (w *world) locateNow(g *guest) map[string]diskFile {
	vm := g.vm()
	files := map[string]diskFile{}
	replicas := list[api.Replica](g.region, "replicas")
	for _, d := range vm.Disks {
		id := get[api.Meta](g.region, "volumes/"+d.Volume).ID
		copies := filter(replicas, func(r api.Replica) bool { return r.OfID == id && !r.Delete })
		if len(copies) != 1 || copies[0].State != api.ReplicaReady {
			fail("a disk is not ready", "volume %s: %+v", d.Volume, copies)
		}
		file := diskFile{id: id, path: g.region.volumePath(copies[0]), pool: copies[0].Pool}
		if !slices.Contains(sharedPools, file.pool) {
			file.host = g.region.Node(copies[0].Node)
		}
		files[d.Name] = file
	}
	running := w.runningDomains(vm.ID)
	if len(running) > 1 || g.running != (len(running) == 1) {
		fail("a VM runs on the wrong number of hosts", "vm %s runs on %d; expected to run: %t", g.name, len(running), g.running)
	}
	for _, d := range running {
		if !maps.EqualFunc(d.volumes(), files, func(path string, file diskFile) bool { return path == file.path }) {
			fail("a guest uses other volumes", "vm %s has %v, want %v", g.name, d.volumes(), files)
		}
	}
	return files
}

// runningDomains asks the hypervisors in both regions.
func (w *world) runningDomains(id string) (running []domain) {
	for _, r := range w.regions() {
		for _, host := range r.hosts {
			if d := r.runningDomain(host, id); d != nil {
				running = append(running, d)
			}
		}
	}
	return running
}

func (w *world) domainOf(g *guest) domain {
	running := w.runningDomains(g.vm().ID)
	if len(running) != 1 {
		fail("a VM runs on the wrong number of hosts", "vm %s runs on %d", g.name, len(running))
	}
	return running[0]
}

// checkPolicy checks that the policy selects the guest, and has backed it up.
func (w *world) checkPolicy(g *guest) {
	if !g.gold || g.region != w.east {
		return
	}
	vm := g.vm()
	if vm.Labels["tier"] != "gold" {
		fail("a VM has left its policy", "vm %s has the labels %v", g.name, vm.Labels)
	}
	covers := func(b api.Backup) bool { return b.VMID == vm.ID && b.Policy == "gold" && b.Good() }
	eventually(func() {
		if !slices.ContainsFunc(list[api.Backup](w.east, "backups"), covers) {
			fail("a policy skips a VM", "vm %s has no backup of the policy", g.name)
		}
	})
}

// dataField matches the fields of a plan that decide about data or keys. The size in a disk block is not among them:
// it lags behind a resize by command, and applying the volume's real size changes nothing.
var dataField = regexp.MustCompile(`^(disks\[\d+\]\.(name|volume|pool|image|source)|recovery_keys|size_bytes|pool|image|source|owner_vm)`)

func (w *world) checkPlan(r *region, file string) {
	type change struct {
		Action string
		Key    string
		Fields []struct {
			Field string
			After any
		}
	}
	result := r.Run("plan", "--prune", "-o", "json", "-f", file)
	if result.Status != 0 {
		fail("the unchanged file is refused", "in %s: %v", r.name, result)
	}
	for _, c := range decode[struct{ Changes []change }](result.Stdout).Changes {
		if strings.Contains(c.Key, "-standby") { // a failover to an earlier point may bring back a standby that the file has dropped
			continue
		}
		harmful := c.Action == "create" || c.Action == "delete"
		for _, f := range c.Fields {
			leftToServer := strings.HasSuffix(f.Field, ".volume") && f.After == nil // as in every disk block with a new size
			harmful = harmful || dataField.MatchString(f.Field) && !leftToServer
		}
		if harmful {
			fail("the unchanged file changes data or keys", "in %s: %v", r.name, r.Run("plan", "--prune", "-f", file))
		}
	}
}

// item identifies an object that holds data.
type item struct{ region, kind, id string }

// checkNothingIsGone checks that the plans of this step have named every object that it removed.
func (w *world) checkNothingIsGone() {
	now := map[item]string{}
	for _, r := range w.regions() {
		for _, b := range list[api.Backup](r, "backups") {
			if b.State == api.BackupReady && (b.Diverged || !strings.HasPrefix(b.Store, "from-")) { // recovery points expire
				now[item{r.name, "backup", b.Name}] = b.Name
			}
		}
	}
	for _, g := range w.guests {
		vm := g.vm()
		for _, d := range vm.Disks {
			volume := get[api.Volume](g.region, "volumes/"+d.Volume)
			for former := range strings.FieldsSeq(volume.Continues) { // its standby has taken its place, with the bytes that were checked
				delete(w.inventory, item{g.region.name, "volume", former})
			}
			now[item{g.region.name, "volume", volume.ID}] = d.Volume
		}
		for _, s := range list[api.Snapshot](g.region, "snapshots") {
			if _, name, _ := strings.Cut(s.Name, "."); s.VMID == vm.ID && s.State == api.SnapshotReady && strings.HasPrefix(name, "snap") {
				now[item{g.region.name, "snapshot", name}] = name
			}
		}
	}
	for was, name := range w.inventory {
		if now[was] == "" && !strings.Contains(w.plans, name) {
			fail("data is gone that no plan named", "%s %s in %s; the plans were:\n%s", was.kind, name, was.region, w.plans)
		}
	}
	w.inventory = now
	w.backups = filter(w.backups, func(b *backup) bool { return now[item{b.region.name, "backup", b.name}] != "" })
}

// extract reads the store "vault" without the cluster.
func (w *world) extract(args ...string) harness.Result {
	return w.east.Run(append([]string{"backup", "extract", "--url", w.path("vault"), "--recovery-key", w.keyFile}, args...)...)
}

func (w *world) checkBackups() {
	for _, b := range w.backups {
		if !b.diverged {
			w.checkBackup(b)
		}
	}
}

func (w *world) checkBackup(b *backup) {
	out := filepath.Join(w.t.TempDir(), "disks")
	if result := w.extract(b.name, "--out", out); result.Status != 0 {
		fail("a backup cannot be read", "%v", result)
	}
	for name, want := range b.disks {
		got := readRaw(filepath.Join(out, name+".raw"))
		compare("a backup has other bytes", "disk "+name+" of backup "+b.name, got, want)
	}
}
