package poolrecord

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const (
	checkEvery = time.Hour // for storage that goes back in time without an outage or a restart of its guests
	retryEvery = 15 * time.Second
	allEvery   = time.Minute // between passes that read all volumes, although few have changed
)

// subject is what a record describes.
type subject struct {
	stored *api.Replica
	volume *api.Volume
	vm     *api.VM // may be nil
}

// subjectOf is nil for a volume that is not ready, or whose record may be ahead of the state.
func subjectOf(view *fsm.View, pool, id string) *subject {
	var s subject
	for stored := range fsm.Replicas.By(view, "of_id", id) {
		if stored.Kind == api.KindVolume && stored.Pool == pool && stored.State == api.ReplicaReady && !stored.Delete && stored.From == "" {
			s.stored = stored
		}
	}
	if s.stored == nil || fsm.PendingRestore(view) != nil || fsm.PoolUnsearched(view, pool) || fsm.OpenRecordWith(view, id) != nil {
		return nil
	}
	s.volume = fsm.Volumes.Get(view, s.stored.Of)
	if item := fsm.Trash.Get(view, s.stored.Of); item != nil && item.Volume != nil && item.Volume.SetAside != nil {
		s.volume = item.Volume
	}
	if s.volume == nil || s.volume.ID != id {
		return nil
	}
	users := fsm.VMs.By(view, "volume", s.stored.Of)
	if s.volume.SetAside != nil { // its record says that the VM has left it, also if the new disk is lost with the hosts
		users = fsm.VMs.By(view, fsm.IndexObjectID, s.volume.SetAside.VMID)
	}
	for vm := range users {
		if fsm.OpenRecord(view, vm.ID) != nil {
			return nil
		}
		if !vm.Temporary() {
			s.vm = vm
		}
	}
	return &s
}

// record keeps the stamp of the stored record, and its VM while that has an incomplete disk.
func (s *subject) record(view *fsm.View, stored *Record) Record {
	r := Record{ID: s.volume.ID, Cluster: fsm.ClusterID(view), Stamp: stored.Stamp, Volume: stored.Volume}
	if !s.stored.Trashed {
		r.Volume = fsm.RecordOfVolume(view, s.volume, s.stored)
	}
	if s.vm == nil {
		return r
	}
	if fsm.VMRecordRevision(view, s.vm) == 0 {
		r.VM = stored.VM
		return r
	}
	r.VM = new(fsm.RecordOfVM(view, s.vm))
	r.VM.Owner = ""
	r.VM.Pools = nil
	r.VM.Redact() // records are not encrypted
	return r
}

// unnotedRollback is the stamp of a rollback that the record may lack; zero: there is none.
func (s *subject) unnotedRollback(view *fsm.View) time.Time {
	if stamp := fsm.RollbackStamp(view, s.volume); stamp.After(s.stored.RolledBackAt) {
		return stamp
	}
	return time.Time{}
}

// version changes when a record has to be written again, or checked because its guest has started.
type version struct {
	volume, replica, vm, gen uint64
	executing                bool
}

type check struct {
	version
	due      time.Time
	setAside bool // its VM does not name it
}

// Follower keeps the records of one pool up to date. A new one checks all of them.
type Follower struct {
	Keeper *Keeper
	Pool   string

	checks map[string]check // by the ID of the volume
	view   *fsm.View        // of the last pass
	allDue time.Time
}

// Users names the live nodes that can use a pool.
func Users(view *fsm.View, pool string) (names []string) {
	usable := func(s api.PoolStatus) bool { return s.Pool == pool && s.Reason == "" }
	for n := range fsm.Nodes.All(view) {
		if n.Lease == api.NodeLive && slices.ContainsFunc(n.Pools, usable) {
			names = append(names, n.Name)
		}
	}
	return names
}

// writer is the one node that updates a record: that of the VM, or else that of the volume, or else the first that can.
func (s *subject) writer(view *fsm.View, users []string) (node string, v version) {
	v = version{volume: s.volume.Modified, replica: s.stored.Created}
	node = s.stored.Node
	if s.vm != nil {
		i := cmp.Or(fsm.Instances.Get(view, s.vm.ID), &api.Instance{})
		if s.volume.SetAside == nil && slices.Contains(users, i.Owner) {
			node = i.Owner
		}
		v.vm = fsm.VMRecordRevision(view, s.vm)
		v.gen = i.Gen
		v.executing = i.Executing()
	}
	if len(users) > 0 && !slices.Contains(users, node) {
		node = users[0]
	}
	return node, v
}

// candidates has the IDs of the volumes whose writer may be this node, so that a pass does not read the VMs of the whole cluster.
func (f *Follower) candidates(view *fsm.View, users []string) map[string]bool {
	self := f.Keeper.Node.Name()
	ids := map[string]bool{}
	for n := range fsm.Nodes.All(view) {
		if n.Name != self && (slices.Index(users, self) != 0 || slices.Contains(users, n.Name)) {
			continue
		}
		for stored := range fsm.Replicas.By(view, "node", n.Name) {
			if stored.Pool == f.Pool {
				ids[stored.OfID] = true
			}
		}
	}
	for i := range fsm.Instances.By(view, "owner", self) {
		f.addDisks(view, i.Name, ids)
	}
	return ids
}

// addDisks adds the IDs of a VM's volumes in the pool.
func (f *Follower) addDisks(view *fsm.View, vmID string, ids map[string]bool) {
	for vm := range fsm.VMs.By(view, fsm.IndexObjectID, vmID) {
		for _, d := range vm.Disks {
			if v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)); v != nil && v.Pool == f.Pool {
				ids[v.ID] = true
			}
		}
	}
}

// changed has the IDs of the volumes whose records may need work since the last pass. It returns false if all must be read.
func (f *Follower) changed(view *fsm.View, users []string, now time.Time) (map[string]bool, bool) {
	if f.view == nil || now.After(f.allDue) || !slices.Equal(users, Users(f.view, f.Pool)) || fsm.PoolUnsearched(f.view, f.Pool) {
		return nil, false
	}
	changed, ok := ChangedSince(f.Keeper.Node.State(), f.view, view)
	if !ok {
		return nil, false
	}
	ids := changed.Volumes
	for id := range changed.VMs {
		f.addDisks(view, id, ids)
	}
	for id, c := range f.checks {
		if c.setAside || now.After(c.due) {
			ids[id] = true
		}
	}
	return ids, true
}

// dueRecords returns the versions of the records that this node must write or check now.
func (f *Follower) dueRecords(view *fsm.View, now time.Time) map[string]version {
	users := Users(view, f.Pool)
	last := f.checks
	ids, few := f.changed(view, users, now)
	if !few {
		ids = f.candidates(view, users)
		f.checks = map[string]check{}
		f.allDue = now.Add(allEvery)
	}
	f.view = view
	due := map[string]version{}
	for id := range ids {
		c := last[id]
		delete(f.checks, id)
		s := subjectOf(view, f.Pool, id)
		if s == nil {
			continue
		}
		node, wanted := s.writer(view, users)
		if node != f.Keeper.Node.Name() {
			continue
		}
		if c.version != wanted || now.After(c.due) {
			due[id] = wanted
			c.due = time.Time{} // for the next pass, if this one ends early
		}
		c.setAside = s.volume.SetAside != nil
		f.checks[id] = c
	}
	return due
}

// Follow updates the records that this node writes, if they have changed or are due for a check.
func (f *Follower) Follow(ctx context.Context) (failed error) {
	view := f.Keeper.Node.State().Read()
	began := time.Now()
	due := f.dueRecords(view, began)
	checkAgain := func(id string, at time.Time) {
		f.checks[id] = check{version: due[id], due: at, setAside: f.checks[id].setAside}
	}
	for batch := range slices.Chunk(slices.Collect(maps.Keys(due)), batchMax) {
		current := f.current(ctx, view, batch)
		for _, id := range batch {
			checkAgain(id, began.Add(checkEvery))
			if current[id] {
				continue
			}
			err := f.Keeper.Update(ctx, f.Pool, id, time.Time{})
			failed = cmp.Or(failed, err)
			if err != nil && api.CodeOf(err) != api.CodeLimit {
				checkAgain(id, time.Now().Add(retryEvery))
			}
			if time.Since(began) > retryEvery || ctx.Err() != nil { // the next pass chooses the writers again
				return failed
			}
		}
	}
	return failed
}

// current finds the records that need no update. It reads them together, because each read of a SAN lists all of its volumes.
func (f *Follower) current(ctx context.Context, view *fsm.View, ids []string) map[string]bool {
	current := map[string]bool{}
	records, _ := f.Keeper.Read(ctx, f.Pool, ids) // Update reports the error
	for _, have := range records {
		s := subjectOf(view, f.Pool, have.ID)
		stored, _ := json.Marshal(have) // it was decoded from JSON
		wanted, err := json.Marshal(s.record(view, have))
		complete := err == nil && bytes.Equal(stored, wanted) && s.unnotedRollback(view).IsZero()
		current[have.ID] = complete && !fsm.WentBack(view, s.volume, have.Stamp, "")
	}
	return current
}
