package lifecycle_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func (w *world) backUp() {
	if g := pick(w, w.guests, w.atHome); g != nil {
		w.checkBackup(w.backUpGuest(g))
	}
}

func (w *world) backUpGuest(g *guest) *backup {
	g.remember()
	b := &backup{name: w.newName("backup"), region: w.east, of: g, machine: g.machine, disks: maps.Clone(g.disks), tpm: g.tpm}
	w.run(w.east, "backup create %s --store vault --name %s", g.name, b.name)
	b.taken = time.Now()
	w.backups = append(w.backups, b)
	return b
}

// besideItsVM reports whether the VM of a backup exists in the backup's region.
func (w *world) besideItsVM(b *backup) bool {
	return slices.Contains(w.guests, b.of) && b.of.region == b.region
}

func (w *world) restoreInPlace() {
	b := pick(w, w.backups, w.besideItsVM)
	if b == nil {
		return
	}
	w.setPower(b.of, false)
	w.replace(b)
}

func (w *world) replace(b *backup) {
	w.confirm(b.region, "backup restore %s --replace --start", b.name)
	b.of.running = true
	w.rewind(b.of, b.disks)
	b.of.tpm = b.tpm
	b.of.choseCopy(b.taken)
}

func (w *world) restoreCopy() {
	b := pick(w, w.backups)
	if b == nil || len(w.guests) >= guestsMax {
		return
	}
	g := &guest{name: w.newName("copy"), region: b.region, machine: b.machine, disks: maps.Clone(b.disks), running: w.coin()}
	w.run(b.region, "backup restore %s --name %s --start=%t", b.name, g.name, g.running)
	w.addGuest(g)
}

func (w *world) restoreDeleted() {
	g := pick(w, w.guests, w.atHome, unreplicated)
	if g == nil {
		return
	}
	id := g.vm().ID
	b := w.backUpGuest(g)
	if g.running {
		w.writeTo(g, w.noise(4096))
	}
	starts := []string{"--start"}
	if w.allLocal(g) { // a live restore needs local disks
		starts = append(starts, "--live")
	}
	w.confirm(w.east, "vm delete %s --purge=%t", g.name, w.coin())
	w.confirm(w.east, "backup restore --vm %s %s", g.name, pick(w, starts))
	g.running = true
	g.disks = maps.Clone(b.disks)
	g.generation = ""
	w.checkInside(g) // a live restore may still be copying
	w.writeTo(g, w.noise(4096))
	if g.vm().ID != id { // it is a new VM, so the backups are not its own
		for _, old := range filter(w.backups, func(b *backup) bool { return b.of == g }) {
			old.of = nil
		}
	}
}

func (w *world) keep() {
	if b := pick(w, w.backups, func(b *backup) bool { return !b.kept }); b != nil {
		w.run(b.region, "backup keep %s --note audit", b.name)
		b.kept = true
	}
}

// deleteStore deletes the store, and brings its backups back as the plan of the revert says.
func (w *world) deleteStore() {
	if slices.ContainsFunc(list[api.Backup](w.east, "backups"), func(b api.Backup) bool { return b.Kept }) { // also on advice
		return
	}
	revision := get[api.Meta](w.east, "backup_stores/vault").Modified
	w.run(w.east, "backup-store delete vault --yes") // without a plan, because everything must return
	w.run(w.east, "revert backup_store/vault --to %d", revision)
	w.run(w.east, "backup-store attach vault --recovery-key %s --take-over", w.keyFile)
}

func (w *world) prune() { w.pruneTo(1 + w.random.IntN(2)) }

func (w *world) pruneTo(last int) {
	before := map[*guest][]survivor{}
	for _, g := range w.guests {
		before[g] = w.backupCopies(g, g.vm().ID)
	}
	for _, r := range w.regions() {
		w.confirm(r, "backup prune --keep-last %d", last)
	}
	for _, b := range w.backups {
		if (b.diverged || b.kept) && strings.Contains(w.plans, b.name+" is deleted") {
			fail("pruning deletes a backup that must stay", "backup %s:\n%s", b.name, w.plans)
		}
	}
	w.run(w.east, "backup-store gc vault")
	for _, g := range w.guests {
		w.checkAncestorsKept(g, before[g])
	}
}

func (w *world) rotateKey() {
	key := w.path(w.newName("key"))
	w.run(w.east, "backup-store rotate-key vault --recovery-key-out %s --rewrite=%t --yes", key, w.coin())
	w.keyFile = key
}

// damageBlock damages a block that only a new backup has. After any read of it, the next backup must be whole.
func (w *world) damageBlock() {
	g := pick(w, w.guests, w.atHome, running)
	if g == nil {
		return
	}
	before := w.packs()
	w.writeTo(g, w.noise(mib/2))
	name := w.newName("damaged")
	w.run(w.east, "backup create %s --store vault --name %s", g.name, name)
	copied := w.coin()
	if copied {
		w.run(w.east, "backup copy %s --to offsite", name)
	}
	w.note("# a block of backup %s is damaged", name)
	for _, pack := range w.packs() {
		if !slices.Contains(before, pack) {
			flipByte(pack)
		}
	}
	if result := w.try(w.east, "backup %s %s", pick(w, []string{"test", "verify"}), name); result.Status == 0 {
		fail("damage is not noticed", "%v", result)
	}
	if copied {
		saved := maps.Clone(g.disks)
		taken := time.Now()
		w.writeTo(g, w.noise(mib/2))
		w.setPower(g, false)
		w.confirm(w.east, "backup restore %s --replace --salvage --no-safety-backup", name)
		g.disks = saved
		g.choseCopy(taken)
		g.generation = ""
	}
	w.checkBackup(w.backUpGuest(g))
}

func (w *world) packs() []string {
	packs, err := filepath.Glob(w.path("vault/data/default/packs/*/*"))
	check(err)
	return packs
}

func flipByte(path string) {
	data, err := os.ReadFile(path)
	check(err)
	data[len(data)/2] ^= 0xff
	check(os.Chmod(path, 0o600))
	check(os.WriteFile(path, data, 0o600))
}

// storeOutage checks that work which has failed is not completed later.
func (w *world) storeOutage() {
	key := w.path(w.newName("key"))
	w.note("# the store is unmounted")
	check(os.Rename(w.path("vault"), w.path("away")))
	if result := w.try(w.east, "backup-store rotate-key vault --yes --recovery-key-out %s", key); result.Status == 0 {
		fail("a command succeeds without its store", "%v", result)
	}
	w.note("# the store is back")
	check(os.Rename(w.path("away"), w.path("vault")))
	w.run(w.east, "backup-store gc vault")
}

// loseOwner gives the policy to a key, and deletes that key. The policy must continue.
func (w *world) loseOwner() {
	name := w.newName("owner")
	key := decode[struct{ Key string }](w.run(w.east, "key create %s --role admin -o json", name)).Key
	w.note("# key %s takes the policy", name)
	env := append(slices.Clone(w.east.Env), "DEBVISOR_KEY="+key)
	succeeded(harness.Run(w.t, env, "owner", "take", "backup_policy/gold"))
	w.confirm(w.east, "key delete %s", name)
}

// fillQuota restores a VM in place while its tenant cannot have another one.
func (w *world) fillQuota() {
	b := pick(w, w.backups, w.besideItsVM)
	if b == nil {
		return
	}
	w.run(b.region, "tenant set default --quota-vms %d", len(list[api.Meta](b.region, "vms")))
	w.setPower(b.of, false)
	w.replace(b)
	w.run(b.region, "tenant set default --quota-vms=")
}
