package agent

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/repeated"
	"github.com/debvisor/debvisor/internal/lib/sparse"
	"github.com/debvisor/debvisor/plugins"
)

// pendingClone is a clone of the volume that is to be made or is being made: no
// guest may write to the volume until that has ended one way or the other.
func pendingClone(view *fsm.View, volume *api.Volume) *api.Volume {
	for clone := range fsm.Volumes.By(view, "source", api.Key(volume.Tenant, volume.Name)) {
		if clone.Snapshot != "" {
			continue // the guest may write: what is copied stays as it was
		}
		for r := range fsm.Replicas.By(view, "of_id", clone.ID) {
			if r.State == api.ReplicaPending && !r.Delete {
				return clone
			}
		}
	}
	return nil
}

const cloneRetryPause = 2 * time.Second

// retryClone makes a clone that failed pending again before it is tried again:
// while it was failed the source's guest could start.
func (a *Agent) retryClone(ctx context.Context, view *fsm.View, r *api.Replica) (again bool, err error) {
	if r.Kind != api.KindVolume || r.State != api.ReplicaFailed {
		return false, nil
	}
	volume := volumeByID(view, r.OfID)
	if volume == nil || volume.Source == "" || volume.Restored() {
		return false, nil
	}
	if source := fsm.Volumes.Get(view, api.Key(volume.Tenant, volume.Source)); source == nil || volume.Snapshot == "" && fsm.VolumeUser(view, source) != nil {
		return false, nil // it would fail again
	}
	if !canRead(view, a.config.Name, fsm.Volumes.Get(view, api.Key(volume.Tenant, volume.Source))) {
		return false, nil
	}
	now := a.config.Clock()
	if last, ok := a.retriedClones.Load(r.OfID); ok && now.Sub(last.(time.Time)) < cloneRetryPause {
		return true, api.Errorf(api.CodeUnavailable, "%s", r.Reason) // each change of the row would start the next attempt at once
	}
	a.retriedClones.Store(r.OfID, now)
	report := fsm.ReplicaReport{Kind: r.Kind, OfID: r.OfID, Pool: r.Pool, State: api.ReplicaPending, Reason: "retrying"}
	if err := a.reportReplica(ctx, r, report); err != nil {
		return false, err
	}
	return true, errAgain
}

// canRead reports whether a volume is ready in one of a node's pools.
func canRead(view *fsm.View, node string, volume *api.Volume) bool {
	stored := madeReplica(view, volume)
	return stored != nil && (stored.Node == node || fsm.Pools.Get(view, stored.Pool).SeenByAll())
}

func volumeByID(view *fsm.View, id string) *api.Volume {
	for v := range fsm.Volumes.By(view, "id_of", id) {
		return v
	}
	return nil
}

// cloneVolume makes a volume from another one that no guest writes to.
func (a *Agent) cloneVolume(ctx context.Context, view *fsm.View, r *api.Replica, volume *api.Volume, pool plugins.PoolSpec, spec plugins.VolumeSpec) (plugins.Stored, error) {
	var none plugins.Stored
	key := api.Key(volume.Tenant, volume.Source)
	source := fsm.Volumes.Get(view, key)
	if source == nil {
		return none, api.Errorf(api.CodeNotFound, "its source no longer exists").On(api.KindVolume, key)
	}
	into := a.config.Volumes[a.driver(view, volume.Pool)]
	if into == nil {
		return none, api.Errorf(api.CodeUnavailable, "its driver cannot clone volumes").On(api.KindPool, volume.Pool)
	}
	if err := a.cloneFirmware(ctx, view, volume); err != nil {
		return none, err
	}
	if volume.Clone != api.CloneLinked {
		release, err := a.takeCopy(ctx, r, volume)
		if err != nil {
			return none, err
		}
		defer release()
	}
	if volume.Snapshot != "" {
		return a.copyMoment(ctx, view, r, volume, source, into, pool, spec)
	}
	var release func()
	var err error
	a.apart(func() { release, err = a.claims.share(ctx, "it is being cloned as "+volume.Name, source.ID) })
	if err != nil {
		return none, err
	}
	defer release()
	if err := a.checkIdle(ctx, source); err != nil {
		return none, api.AsError(err).OnMissing(api.KindVolume, key)
	}
	var stored plugins.Stored
	a.apart(func() { stored, err = a.fill(ctx, view, r, volume, source, into, pool, spec) })
	if err != nil {
		return none, err
	}
	a.stored.drop(source.ID) // its file may be another one now
	a.stored.put(volume.ID, volume.Pool, stored.Source)
	return stored, nil
}

// copyMoment makes a clone of what the source held at a snapshot. A guest may write
// to it meanwhile; the log keeps the snapshot until the clone is made.
func (a *Agent) copyMoment(ctx context.Context, view *fsm.View, r *api.Replica, volume, source *api.Volume, into plugins.Volumes, pool plugins.PoolSpec,
	spec plugins.VolumeSpec) (stored plugins.Stored, err error) {
	s := fsm.Snapshots.Get(view, api.Key(volume.Tenant, volume.Snapshot))
	if s == nil {
		return stored, api.Errorf(api.CodeNotFound, "no longer exists").On(api.KindSnapshot, api.Key(volume.Tenant, volume.Snapshot))
	}
	spec.Moment = s.ID
	a.apart(func() { stored, err = a.fill(ctx, view, r, volume, source, into, pool, spec) })
	if err == nil {
		a.stored.put(volume.ID, volume.Pool, stored.Source)
	}
	return stored, err
}

// fill makes the clone, linked or in full.
func (a *Agent) fill(ctx context.Context, view *fsm.View, r *api.Replica, volume, source *api.Volume, into plugins.Volumes, pool plugins.PoolSpec,
	spec plugins.VolumeSpec) (plugins.Stored, error) {
	if volume.Clone == api.CloneLinked {
		return into.CloneVolume(ctx, pool, source.ID, spec)
	}
	from, err := findAttached(ctx, a, view, source)
	if err != nil {
		return plugins.Stored{}, err
	}
	a.tellReplica(ctx, r, "copying")
	tell, end := beginPercent(ctx, "copying", from)
	defer end()
	var begun atomic.Bool
	stored, err := sparse.CopyVolume(ctx, a.config.Transfers[a.driver(view, source.Pool)], into, pool, spec, from, func(percent int) {
		begun.Store(percent > 0)
		tell(percent)
	})
	if err == nil {
		a.failedClones.Delete(volume.ID)
	} else if begun.Load() && !lacksSpace(err) { // the next attempt checks the space before it copies
		err = noteFailedClone(a, volume.ID, err)
	}
	return stored, err
}

// lastCloneError is nil unless a copy for that clone has failed since this agent started.
func lastCloneError(a *Agent, id string) *api.Error {
	found, _ := a.failedClones.Load(id)
	last, _ := found.(*api.Error)
	return last
}

// noteFailedClone returns err, or a final error if the last copy failed in the same way.
func noteFailedClone(a *Agent, id string, err error) error {
	failure := api.Errorf(api.CodeOf(err), "%v", err)
	if repeated.Same(lastCloneError(a, id), failure) {
		failure = repeated.Final(failure).Do("two copies failed in this way; fix the cause, then delete the clone and create it again")
		err = failure
	}
	a.failedClones.Store(id, failure)
	return err
}

func (a *Agent) driver(view *fsm.View, pool string) string {
	if p := fsm.Pools.Get(view, pool); p != nil {
		return p.Driver
	}
	return ""
}

// takeCopy waits for this copy's turn beside the workers. The replica says so.
func (a *Agent) takeCopy(ctx context.Context, r *api.Replica, volume *api.Volume) (release func(), err error) {
	a.apart(func() {
		release, err = a.copies.take(ctx, volume.Pool, volume.Tenant, a.copyLimits, func(why string) { a.tellReplica(ctx, r, why) })
	})
	return release, err
}

// tellReplica says what a copy that is being made waits for, or how far it is.
// That nobody hears it stops nothing.
func (a *Agent) tellReplica(ctx context.Context, r *api.Replica, text string) {
	epoch := a.epoch()
	report := fsm.ReplicaReport{Kind: r.Kind, OfID: r.OfID, Node: a.config.Name, Epoch: epoch, Pool: r.Pool, State: api.ReplicaPending,
		Reason: text}
	now := fsm.Replicas.Get(a.view(), r.Name)
	if now == nil || now.State != api.ReplicaPending || now.Reason == report.Reason || epoch == 0 {
		return
	}
	_, err := a.propose(ctx, fsm.ReportReplica.Entry(report))
	if err != nil && ctx.Err() == nil {
		a.log.Debug("cannot record progress", "replica", r.Name, "error", err)
	}
}

// claimIdle makes sure that no guest writes to the volume until release.
func (a *Agent) claimIdle(ctx context.Context, volume *api.Volume, why string) (release func(), err error) {
	key := api.Key(volume.Tenant, volume.Name)
	release, holder := a.claims.takeSoon(ctx, why, volume.ID)
	if release == nil {
		return nil, api.Errorf(api.CodeUnavailable, "is in use: %s", holder).On(api.KindVolume, key)
	}
	if err := a.checkIdle(ctx, volume); err != nil {
		release()
		return nil, api.AsError(err).OnMissing(api.KindVolume, key)
	}
	return release, nil
}

// checkIdle refuses a volume that a guest writes to, or may begin to write to
// on another node.
func (a *Agent) checkIdle(ctx context.Context, volume *api.Volume) error {
	view := a.view()
	if vm := fsm.VolumeUser(view, volume); vm != nil {
		return api.Errorf(api.CodeConflict, "is in use by vm %s, which is not powered off", vm.Name).
			Do("stop the VM[[: %s]]", cmdline.New("vm stop %s", vm.Name))
	}
	for vm := range fsm.VMs.By(view, "volume", api.Key(volume.Tenant, volume.Name)) {
		if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != "" && i.Owner != a.config.Name {
			return api.Errorf(api.CodeUnavailable, "vm %s is on node %s", vm.Name, i.Owner)
		}
	}
	if err := checkVolumeCurrent(ctx, a, volume); err != nil {
		return err
	}
	users := a.records.users(volume.ID)
	if len(users) == 0 {
		return nil
	}
	if err := a.fresh(ctx, users...); err != nil {
		return err
	}
	for _, id := range users {
		if d, here, err := a.domains.find(id); err != nil || here && executing(d) {
			return api.Errorf(api.CodeUnavailable, "a VM on this node may still be writing to it")
		}
	}
	return nil
}

// findStored looks for the volume in its pool.
func (a *Agent) findStored(ctx context.Context, view *fsm.View, volume *api.Volume) (plugins.Stored, error) {
	return a.findIn(ctx, view, volume, volume.Pool)
}

func (a *Agent) findIn(ctx context.Context, view *fsm.View, volume *api.Volume, pool string) (plugins.Stored, error) {
	storage, spec, err := poolToRead(a, view, pool)
	if err != nil {
		return plugins.Stored{}, err
	}
	listed, err := findOrList(ctx, storage, spec, volume.ID)
	if err != nil {
		return plugins.Stored{}, fmt.Errorf("list pool %s: %w", pool, err)
	}
	for _, found := range listed {
		if found.Kind == api.KindVolume && found.ID == volume.ID {
			return found, nil
		}
	}
	return plugins.Stored{}, api.Errorf(api.CodeNotFound, "is missing from pool %s on node %s", pool, a.config.Name).
		On(api.KindVolume, api.Key(volume.Tenant, volume.Name))
}
