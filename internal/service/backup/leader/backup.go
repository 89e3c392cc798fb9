// Package leader is the leader's part of backups: it starts the backups, copies, restore tests and maintenance that are
// due, applies retention, and watches restore tests.
package leader

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const (
	idle       = time.Second            // between rounds when nothing changes
	pause      = 50 * time.Millisecond  // at least, between rounds
	idleMax    = 15 * time.Second       // likewise, after a long round
	restMax    = 500 * time.Millisecond // after a round, so that a free slot is filled within a second
	placeWait  = 15 * time.Second       // for which a backup takes a slot while its VM has no node
	prunedMax  = 250                    // backups in one entry
	restShare  = 20                     // the loop rests this many times as long as it computes
	reviewsMax = 8                      // dry runs of refused work in one round
	day        = 24 * time.Hour
)

// Config connects the service to the cluster.
type Config struct {
	State *fsm.FSM
	// PingGuest returns nil if the agent in a running guest answers.
	PingGuest func(ctx context.Context, vm *api.VM, instance *api.Instance) error
	// Permissions returns what a policy may do now; nil: everything.
	Permissions func(view *fsm.View, p *api.BackupPolicy) Permissions
}

// Permissions limit a policy to what its owner may do.
type Permissions interface {
	BackUp(vm *api.VM) bool
	Test(b *api.Backup) bool
	Delete(b *api.Backup) bool
}

type unrestricted struct{}

func (unrestricted) BackUp(*api.VM) bool     { return true }
func (unrestricted) Test(*api.Backup) bool   { return true }
func (unrestricted) Delete(*api.Backup) bool { return true }

func (c Config) permissions(view *fsm.View, p *api.BackupPolicy) Permissions {
	if c.Permissions == nil {
		return unrestricted{}
	}
	return c.Permissions(view, p)
}

// New returns the service.
func New(c Config) control.Service {
	return control.Service{Run: c.run, Tasks: map[string]control.Doer{api.TaskTestBackup: c.test}}
}

func (c Config) run(ctx context.Context, l control.Leader) error {
	refused := refusals{} // e.g. a restore test that exceeds a quota
	waiting := &queues{}
	for {
		changed := l.State().Changed()
		view := l.State().Read()
		if _, sweep := fsm.NextBackupSweep(view); !sweep && fsm.BackupStores.Len(view) == 0 {
			if !l.Wait(ctx, -1, fsm.BackupStores.Watch(view)) {
				return nil
			}
			continue
		}
		began, now := time.Now(), l.Now(view)
		refused.review(l.State(), now)
		waiting.follow(l.State(), view, now)
		due := c.dueOf(waiting, view, now, func(about string) bool { return now.Before(refused[about].until) })
		rest := max(pause, restShare*time.Since(began))
		for _, d := range due {
			if out, err := l.Propose(ctx, d.Entry); out.Err != nil {
				refused[d.About] = refusal{d.Entry, now.Add(api.BackupRetry)}
				l.Log().Warn("scheduled backup work was refused", "work", d.About, "error", err)
			}
		}
		if !l.Wait(ctx, min(rest, restMax), nil) || !l.Wait(ctx, min(max(rest, idle), idleMax), changed) {
			return nil
		}
	}
}

type refusal struct {
	entry fsm.Entry
	until time.Time
}

// refusals is the work that waits before it is proposed again, by Work.About.
type refusals map[string]refusal

// review forgets old refusals, and those of a random sample whose cause is gone. Its dry runs write nothing to the log.
func (all refusals) review(state *fsm.FSM, now time.Time) {
	left := reviewsMax
	for about, r := range all {
		if now.After(r.until) {
			delete(all, about)
		} else if left > 0 {
			left--
			r.entry.Time = now
			r.entry.By = "control"
			if _, _, err := state.Plan([]fsm.Entry{r.entry}); err == nil {
				delete(all, about)
			}
		}
	}
}

// Work is an entry that is due.
type Work struct {
	About string // the same for the same work in a later round
	Entry fsm.Entry
}

// round is one look at the cluster.
type round struct {
	view    *fsm.View
	now     time.Time
	skip    func(about string) bool
	due     []Work
	active  map[string]bool // objects of tasks that have not ended, with the verb; and the verbs alone
	writers map[string]int  // backups and copies under way, by "store/NAME" and "node/NAME"
}

// Due is Config.Due without a check of permissions.
func Due(view *fsm.View, now time.Time, skip func(about string) bool) []Work {
	return Config{}.Due(view, now, skip)
}

// Due lists the work that should start now, except what skip selects.
func (c Config) Due(view *fsm.View, now time.Time, skip func(about string) bool) []Work {
	all := &queues{}
	all.survey(view, now)
	return c.dueOf(all, view, now, skip)
}

func (c Config) dueOf(waiting *queues, view *fsm.View, now time.Time, skip func(about string) bool) []Work {
	r := &round{view: view, now: now, skip: skip, active: map[string]bool{}, writers: map[string]int{}}
	for _, state := range []string{api.TaskPending, api.TaskRunning} {
		for t := range fsm.Tasks.By(view, "state", state) {
			r.active[t.Verb], r.active[t.Verb+" "+t.Object] = true, true
			if b := fsm.BackupOfTask(view, t); b != nil && b.CopyOf != "" {
				r.writers["store/"+b.Store]++
			} else if b != nil && r.owner(b.VMID) != "" { // one that waits for a lost node takes no slot
				r.writers["store/"+b.Store]++
				r.writers["node/"+r.owner(b.VMID)]++
			} else if b != nil && now.Sub(t.CreatedAt) < placeWait { // its VM is about to get a node
				r.writers["store/"+b.Store]++
				r.writers["node/"]++
			}
		}
	}
	if entry, due := fsm.NextBackupSweep(view); due {
		r.due = append(r.due, Work{About: "sweep", Entry: entry})
	}
	for state := range fsm.BackupStoreStates.All(view) {
		if !r.unattended(fsm.BackupStores.Get(view, state.Name)) {
			r.maintain(state)
			r.collectPoints(state)
		}
	}
	for _, p := range waiting.ordered {
		r.apply(p, sync.OnceValue(func() Permissions { return c.permissions(view, p.BackupPolicy) }))
	}
	waiting.testVMs.visit(func() bool { return true }, r.removeTestVM)
	return r.due
}

// removeTestVM deletes the VM of a restore test that has ended, and reports whether it still exists.
func (r *round) removeTestVM(id string) bool {
	for vm := range fsm.VMs.By(r.view, fsm.IndexObjectID, id) {
		if t := fsm.Tasks.Get(r.view, vm.Labels[api.LabelRestoreTest]); t != nil && fsm.FinishedTestVM(r.view, t) == vm {
			entry := fsm.VMs.Delete(vm.Tenant, vm.Name, vm.Modified)
			entry.Body, _ = json.Marshal(fsm.Deletion{Tenant: vm.Tenant, Name: vm.Name, Modified: vm.Modified, Purge: true})
			r.add("remove "+vm.ID, entry)
		}
		return true
	}
	return false
}

// owner is the live node of a VM; empty: it has none.
func (r *round) owner(vmID string) string {
	if i := fsm.Instances.Get(r.view, vmID); i != nil {
		if n := fsm.Nodes.Get(r.view, i.Owner); n != nil && n.Lease == api.NodeLive {
			return n.Name
		}
	}
	return ""
}

func (r *round) add(about string, entry fsm.Entry) bool {
	if r.skip(about) {
		return false
	}
	r.due = append(r.due, Work{about, entry})
	return true
}

// submit asks for a task, unless the object has one of that verb.
func (r *round) submit(verb, kind, object string, args any) bool {
	about := verb + " " + object
	task := fsm.TaskSubmit{Name: "backup-" + strings.ToLower(rand.Text()[:16]), Verb: verb, Kind: kind, Object: object}
	if args != nil {
		task.Args, _ = json.Marshal(args) // plain structs
	}
	if r.active[about] || !r.add(about, fsm.SubmitTask.Entry(task)) {
		return false
	}
	r.active[verb], r.active[about] = true, true
	return true
}

func (r *round) maintain(state *api.BackupStoreState) {
	keys, deleting := fsm.BackupStores.Get(r.view, state.Name).RecoveryKeys, false
	retries := r.now.Sub(state.FailedAt) >= api.BackupRetry
	for b := range fsm.Backups.By(r.view, "deleting", state.Name) {
		if b.Reason == "" { // one that the bucket has locked waits for the daily maintenance
			deleting = true
			retries = retries || b.ModifiedAt.After(state.FailedAt) // a user may be waiting
		}
	}
	daily := state.Generation > 0 && r.now.Sub(state.MaintainedAt) >= day
	if fsm.BackupStores.Get(r.view, state.Name).Labels[api.LabelFromRegion] != "" && r.now.Sub(state.CreatedAt) < day {
		daily = false // a peer is about to fill it, and packs that are collected meanwhile would be sent again
	}
	if fsm.BackupStores.Get(r.view, state.Name).ForStandbys() && state.Writable() && r.now.Sub(state.CreatedAt) < day {
		daily = false // it would only wait for the first copies
	}
	holds := len(fsm.UnsavedHolds(r.view, state.Name)) > 0
	locks := state.UnlockingKeys || fsm.HasUnsavedLock(r.view, state.Name)
	writes := state.Writable() && (deleting || holds || locks || len(keys) > 0 && !slices.Equal(keys, state.Recipients))
	if (daily || writes || state.Generation == 0) && (retries || r.scrubbedLast(state.Name)) {
		r.submit(api.TaskMaintainStore, api.KindBackupStore, state.Name, api.MaintainArgs{Daily: daily})
	}
}

// scrubbedLast reports whether the last maintenance of a store was a full scrub, whose failure must not delay other work.
func (r *round) scrubbedLast(store string) bool {
	last := &api.Task{}
	for t := range fsm.Tasks.By(r.view, "object", api.KindBackupStore+"/"+store) {
		if t.Modified > last.Modified {
			last = t
		}
	}
	var args api.MaintainArgs
	return json.Unmarshal(last.Args, &args) == nil && args.Scrub
}

// repairedSince reports whether a store has returned or was edited after a failure, so that a retry need not wait.
func (r *round) repairedSince(store string, failed time.Time) bool {
	return fsm.BackupStoreStates.Get(r.view, store).ReturnedAt.After(failed) || fsm.BackupStores.Get(r.view, store).ModifiedAt.After(failed)
}

// series is the backups that one policy has made of one VM, newest first.
type series struct {
	vm      *api.VM
	backups []*api.Backup
	good    *api.Backup // the newest good one in the policy's first store; it may be nil
	last    time.Time   // of that backup
}

// seriesOf returns false if the policy does not cover such a VM.
func seriesOf(view *fsm.View, p *api.BackupPolicy, vmID string) (s series, ok bool) {
	for vm := range fsm.VMs.By(view, fsm.IndexObjectID, vmID) {
		s.vm = vm
	}
	if s.vm == nil || s.vm.Tenant != p.Tenant || !p.Covers(fsm.Selectable(view, s.vm)) {
		return s, false
	}
	s.backups = slices.DeleteFunc(fsm.BackupsOf(view, p.Tenant, vmID), func(b *api.Backup) bool { return b.Policy != p.Name })
	s.good = s.newest(p.Store, (*api.Backup).Good)
	if b := s.good; b != nil {
		s.last = b.Time
		if b.CreatedAt.After(b.Time) && b.CreatedAt.Sub(b.Time) < time.Minute { // the node's clock may be behind the cluster's
			s.last = b.CreatedAt
		}
	}
	return s, true
}

// newest is the newest backup in a store that satisfies a condition; nil: there is none.
func (s series) newest(store string, condition func(*api.Backup) bool) *api.Backup {
	if i := slices.IndexFunc(s.backups, func(b *api.Backup) bool { return b.Store == store && condition(b) }); i >= 0 {
		return s.backups[i]
	}
	return nil
}

// blocked reports whether a backup to the store is under way, or has just failed. A failure never delays the next scheduled run.
func (r *round) blocked(p *api.BackupPolicy, s series, store string) bool {
	return s.newest(store, func(b *api.Backup) bool {
		return b.State == api.BackupCreating || b.State == api.BackupFailed && r.now.Sub(b.ModifiedAt) < api.BackupRetry &&
			!b.ModifiedAt.Before(p.Schedule().Last(r.now)) &&
			!r.repairedSince(store, b.ModifiedAt) && !r.repairedSince(p.Store, b.ModifiedAt)
	}) != nil
}

// hasSlot returns a function that reports whether another backup or copy may write to a store.
func (r *round) hasSlot(store string) func() bool {
	slots := sync.OnceValue(func() int {
		if fsm.WritableStore(r.view, store) != nil {
			return 0
		}
		return fsm.BackupStores.Get(r.view, store).Slots()
	})
	return func() bool { return r.writers["store/"+store] < slots() }
}

func (r *round) apply(q *policyQueues, may func() Permissions) {
	p := q.BackupPolicy
	allowed := func(id string) (series, bool) {
		s, covered := seriesOf(r.view, p, id)
		return s, covered && may().BackUp(s.vm)
	}
	inWindow := sync.OnceValue(func() bool { return p.InWindow(r.now) })
	if len(q.backups.ids) > 0 && (p.Cron == "" || q.slot.After(p.CreatedAt)) && inWindow() {
		q.backups.visit(r.hasSlot(p.Store), func(id string) bool {
			if r.writers["node/"+r.owner(id)] >= api.BackupsPerNode {
				return true
			}
			s, ok := allowed(id)
			due := ok && s.last.Before(q.slot)
			if due {
				r.backUp(p, s)
			}
			return due
		})
	}
	q.copies.visit(r.hasSlot(p.CopyTo), func(id string) bool {
		s, ok := allowed(id)
		return ok && s.good != nil && r.copy(p, s)
	})
	q.tests.visit(func() bool { return !r.active[api.TaskTestBackup] && inWindow() }, func(id string) bool {
		s, ok := allowed(id)
		return ok && s.good != nil && !fsm.Suspended(r.view, p.Tenant) && may().Test(s.good) && r.test(p, s)
	})
	r.prune(q, may)
}

func (r *round) prune(p *policyQueues, may func() Permissions) {
	var expired []string
	p.retention.visit(func() bool { return len(expired) < prunedMax }, func(id string) bool {
		keys := slices.DeleteFunc(fsm.ExpiredOfVM(r.view, p.BackupPolicy, id, r.now), func(key string) bool {
			return !may().Delete(fsm.Backups.Get(r.view, key))
		})
		expired = append(expired, keys...)
		return len(keys) > 0
	})
	if len(expired) > 0 {
		r.add("prune "+p.ID, fsm.DropBackups.Entry(fsm.BackupDrop{Backups: expired[:min(len(expired), prunedMax)], Retention: true}))
	}
}

func (r *round) backUp(p *api.BackupPolicy, s series) {
	node := r.owner(s.vm.ID)
	if node == "" && !r.placeable(s.vm) {
		return
	}
	if r.blocked(p, s, p.Store) || fsm.Restoring(r.view, s.vm) || fsm.Importing(r.view, s.vm) || fsm.DisksInDoubt(r.view, s.vm) != nil {
		return
	}
	if r.submit(api.TaskBackup, api.KindVM, api.Key(p.Tenant, s.vm.Name), api.BackupArgs{Store: p.Store, Bandwidth: p.Bandwidth,
		Policy: p.Name}) {
		r.writers["store/"+p.Store]++
		r.writers["node/"+node]++
	}
}

// placeable reports whether a VM without a node has data that a node could read. Its backup then gets it a node.
func (r *round) placeable(vm *api.VM) bool {
	if i := fsm.Instances.Get(r.view, vm.ID); i != nil && i.Owner != "" || fsm.UnreachableDisk(r.view, vm) != "" {
		return false
	}
	for _, d := range vm.Disks {
		v := fsm.Volumes.Get(r.view, api.Key(vm.Tenant, d.Volume))
		if v.Image != "" { // e.g. the disk of an imported VM
			return true
		}
		for range fsm.Replicas.By(r.view, "of_id", v.ID) {
			return true
		}
	}
	return false
}

// copy copies the newest backup only, so a second store that was away catches up at once.
func (r *round) copy(p *api.BackupPolicy, s series) (due bool) {
	b := s.good
	if s.newest(p.CopyTo, func(c *api.Backup) bool { return c.Manifest == b.Manifest && c.State != api.BackupFailed }) != nil {
		return false
	}
	args := api.BackupArgs{Store: p.CopyTo, Bandwidth: p.Bandwidth}
	if !r.blocked(p, s, p.CopyTo) && r.submit(api.TaskCopyBackup, api.KindBackup, api.Key(b.Tenant, b.Name), args) {
		r.writers["store/"+p.CopyTo]++
	}
	return true
}

// test starts one restore test at a time in the cluster. It repeats a failed one once its store or backup is repaired.
func (r *round) test(p *api.BackupPolicy, s series) (due bool) {
	current := func(o *api.Backup) bool {
		if o.Test == nil || r.now.Sub(o.Test.Time) >= p.Test.Every {
			return false
		}
		return o.Test.Passed || o.Good() && !r.repairedSince(p.Store, o.Test.Time)
	}
	if s.newest(p.Store, current) != nil {
		return false
	}
	r.submit(api.TaskTestBackup, api.KindBackup, api.Key(p.Tenant, s.good.Name), nil)
	return true
}
