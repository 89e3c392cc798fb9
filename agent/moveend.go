package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// settleTimeout is how long the end of a move waits for the cluster's answer at a
// time: the VM may be told to stop meanwhile.
const settleTimeout = 15 * time.Second

// moveEnd is the end of a move under a guest, from wherever the move was left.
type moveEnd struct {
	a        *Agent
	s        *sight
	view     *fsm.View
	volume   *api.Volume
	move     *diskMove
	from, to plugins.Source    // empty: not looked for, or gone
	state    *plugins.DiskCopy // nil: the guest does not execute with the disk
}

// settleMove ends the move that the record of a VM names: forward if the guest uses
// the new copy or keeps both equal, back otherwise. A guest that is off kept neither
// promise for the copy: it may have gone on without it.
func (a *Agent) settleMove(ctx context.Context, s *sight) error {
	one, _ := a.records.find(s.id)
	if one.Move == nil {
		return nil
	}
	if one.Move.Drop != "" {
		return a.dropCopy(ctx, s, one.Move.Drop)
	}
	e := &moveEnd{a: a, s: s, view: a.view(), move: one.Move}
	e.volume = volumeByID(e.view, e.move.ID)
	if e.volume == nil {
		return e.leave(ctx, e.orphan())
	}
	wins, err := e.copyWins(ctx)
	switch {
	case err != nil:
		return err
	case wins:
		return e.forward(ctx)
	}
	return e.back(ctx)
}

// orphan is the pool whose copy nobody else removes: the volume was deleted, and what
// its replica names goes with that.
func (e *moveEnd) orphan() string {
	for r := range fsm.Replicas.By(e.view, "of_id", e.move.ID) {
		if r.Pool == e.move.To {
			return e.move.From
		}
	}
	return e.move.To
}

// copyWins reports whether the new copy is the volume from now on.
func (e *moveEnd) copyWins(ctx context.Context) (bool, error) {
	a := e.a
	if err := a.fresh(ctx, e.s.id); err != nil {
		return false, err
	}
	d, here, err := a.domains.find(e.s.id)
	if err != nil {
		return false, err
	}
	executes := here && executing(d)
	if !executes && !e.move.Pivot {
		return false, nil
	}
	if err := e.findSources(ctx); err != nil {
		return false, err
	}
	if executes {
		state, err := a.config.Disks.DiskCopy(ctx, e.s.id, e.from, e.to)
		if err == nil {
			e.state = &state
			return state.Pivoted || e.move.Equal && state.Complete, nil
		}
		if api.CodeOf(err) != api.CodeNotFound {
			return false, err
		}
	}
	if !e.move.Pivot {
		return false, nil
	}
	// It was about to drop the former copy. Whether it has, its definition tells.
	last, err := a.config.Disks.LastUsed(ctx, e.s.id, e.from, e.to)
	if api.CodeOf(err) == api.CodeNotFound {
		return true, nil
	}
	return last == e.to, err
}

// findSources finds the sources of both copies; one that is gone has none.
func (e *moveEnd) findSources(ctx context.Context) error {
	for pool, source := range map[string]*plugins.Source{e.move.From: &e.from, e.move.To: &e.to} {
		found, err := e.a.findIn(ctx, e.view, e.volume, pool)
		if err != nil && api.CodeOf(err) != api.CodeNotFound {
			return err
		}
		*source = found.Source
	}
	return nil
}

// forward makes the copy the volume, and has the guest use it alone. The guest stands
// still from before the row may name the copy until it uses that: both hold all that it
// wrote, and if its host is lost a start elsewhere may find either.
func (e *moveEnd) forward(ctx context.Context) error {
	if e.volume.Pool != e.move.To {
		moved, err := e.moved(ctx, fsm.VolumeMoved{From: e.move.From, To: e.move.To})
		if err != nil {
			return err
		}
		if err := e.hold(ctx); err != nil {
			return err
		}
		ctx = context.WithoutCancel(ctx) // the guest waits, and goes on waiting if there is no answer
		if err := e.commit(ctx, moved); err != nil {
			return e.refused(ctx, err)
		}
	}
	if err := e.pivot(ctx); err != nil {
		return err
	}
	return e.leave(ctx, e.move.From)
}

// refused gives the copy up if the row is not to name it, unless the guest uses it.
func (e *moveEnd) refused(ctx context.Context, err error) error {
	if undecided(err) || !e.mirrored() {
		return e.later(err)
	}
	e.a.log.Warn("cannot replace the volume with its copy", "volume", e.move.Volume, "pool", e.move.To, "error", err)
	return e.back(ctx)
}

// mirrored reports whether the guest executes and does not use the copy yet.
func (e *moveEnd) mirrored() bool { return e.state != nil && !e.state.Pivoted }

// later has the end of the move tried again when what was read was older than what the log
// says.
func (e *moveEnd) later(err error) error {
	if api.CodeOf(err) == api.CodeConflict {
		return api.Errorf(api.CodeUnavailable, "changed while its move was being completed: %v", err).On(api.KindVolume, e.move.Volume)
	}
	return err
}

// hold lets a guest stand still that does not use the copy yet, unless nobody could be told
// now where the volume lies.
func (e *moveEnd) hold(ctx context.Context) error {
	if !e.mirrored() {
		return nil
	}
	answers := false
	e.a.apart(func() { answers = e.a.reaches(ctx, proposeTimeout) })
	if !answers {
		return api.Errorf(api.CodeUnavailable, "waiting for quorum before switching the VM to the copy").On(api.KindVolume, e.move.Volume)
	}
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout)
	defer cancel()
	if err := e.a.holdGuarded(within, e.s); err != nil {
		return err
	}
	return e.again(e.a.config.Disks.HoldDisk(within, e.s.id, e.from, e.to))
}

// pivot has a guest that executes use the copy, also if its disk was changed over and
// what the hypervisor notes of it was not.
func (e *moveEnd) pivot(ctx context.Context) error {
	if e.state == nil {
		return nil
	}
	one, _ := e.a.records.find(e.s.id)
	pivot := *one.Move
	pivot.Pivot = true
	one.Move = &pivot
	if err := e.a.records.put(e.s.id, one); err != nil {
		return err
	}
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout)
	defer cancel()
	return e.again(e.a.config.Disks.PivotDisk(within, e.s.id, e.from, e.to))
}

// again has everything looked at anew when the copy broke, or the guest ended.
func (e *moveEnd) again(err error) error {
	switch api.CodeOf(err) {
	case "":
		return nil
	case api.CodeConflict, api.CodeNotFound:
		return errAgain
	}
	return fmt.Errorf("switch disk to the copy of %s: %w", e.move.Volume, err)
}

// back leaves the volume where it was. Once both were equal, the row may name the
// copy, or will when a request that is under way arrives: the log has to hear first
// that it is given up.
func (e *moveEnd) back(ctx context.Context) error {
	if e.move.Equal {
		moved, err := e.moved(ctx, fsm.VolumeMoved{From: e.move.To, To: e.move.From, Back: true, Whole: e.move.Whole})
		if err == nil {
			err = e.commit(ctx, moved)
		}
		if err != nil {
			return e.later(err)
		}
	}
	if e.state != nil && e.state.Active {
		if err := e.a.config.Disks.CancelCopy(ctx, e.s.id, e.from, e.to); err != nil && api.CodeOf(err) != api.CodeNotFound {
			return err
		}
	}
	return e.leave(ctx, e.move.To)
}

// leave lets the guest go on, whose disk lies where the row says, and removes what the
// other pool has.
func (e *moveEnd) leave(ctx context.Context, pool string) error {
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), actTimeout)
	defer cancel()
	if err := e.a.config.Disks.LetGo(within, e.s.id); err != nil {
		return fmt.Errorf("resume VM %s: %w", e.s.id, err)
	}
	if err := e.a.releaseGuarded(ctx, e.s); err != nil {
		return err
	}
	return e.a.dropCopy(ctx, e.s, pool)
}

// moved is what the log is to be told of a volume that lies in moved.To.
func (e *moveEnd) moved(ctx context.Context, moved fsm.VolumeMoved) (fsm.VolumeMoved, error) {
	made := madeReplica(e.view, e.volume)
	if made == nil {
		return moved, api.Errorf(api.CodeUnavailable, "has no copy that is ready").On(api.KindVolume, e.move.Volume)
	}
	stored, err := e.a.findIn(ctx, e.view, e.volume, moved.To)
	moved.Volume = api.Key(e.volume.Tenant, e.volume.Name)
	moved.ID, moved.VM, moved.Gen, moved.Seen = e.move.ID, e.s.id, e.s.row.Gen, made.Created
	moved.SizeBytes, moved.UsedBytes = stored.SizeBytes, stored.UsedBytes
	one, _ := e.a.records.find(e.s.id)
	if err != nil || !one.Opened || e.state == nil {
		return moved, err
	}
	within, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	held, err := e.a.holders(within, e.view, map[string][]string{moved.To: {moved.ID}})
	moved.Holders = slices.DeleteFunc(held[moved.ID], func(h api.StorageHolder) bool { return slices.Contains(one.Before, h) })
	return moved, err
}

// commit writes which pool the volume lies in. It does so in the worker's place: the guest may
// stand still, and would wait until another job, which may take minutes, gives a place back.
func (e *moveEnd) commit(ctx context.Context, moved fsm.VolumeMoved) error {
	within, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	return e.a.commitVolume(within, moved)
}

// dropCopy removes the copy in a pool that is not the volume's, and forgets the
// move. From the first try on it is decided that this copy goes.
func (a *Agent) dropCopy(ctx context.Context, s *sight, pool string) error {
	one, _ := a.records.find(s.id)
	move := *one.Move
	if move.Drop != pool {
		move.Drop = pool
		one.Move = &move
		if err := a.records.put(s.id, one); err != nil {
			return err
		}
	}
	keep := move.From
	if keep == pool {
		keep = move.To
	}
	view := a.view()
	var err error
	if volume := volumeByID(view, move.ID); volume != nil {
		_, err = a.dropBeside(ctx, volume, pool, keep)
	} else {
		var storage plugins.Storage
		var spec plugins.PoolSpec
		if storage, spec, err = a.pool(view, pool); err == nil {
			err = deleteWithRecord(ctx, a, storage, spec, move.ID)
		}
	}
	if err != nil && api.CodeOf(err) != api.CodeNotFound { // a pool that is gone holds nothing of ours
		return err
	}
	one.Move = nil
	return a.records.put(s.id, one)
}

// dropBeside removes what a pool has of a volume whose copy in another pool is to
// stay. If that cannot be found, or both are one and the same, nothing is removed:
// two pools may lead to one place, by links, mounts or other addresses.
func (a *Agent) dropBeside(ctx context.Context, volume *api.Volume, pool, keep string) (same bool, err error) {
	view := a.view()
	there, err := a.findIn(ctx, view, volume, pool)
	if api.CodeOf(err) == api.CodeNotFound {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	stays, err := a.findIn(ctx, view, volume, keep)
	if err != nil {
		return false, api.Errorf(api.CodeUnavailable, "its copy in pool %s is kept, because it may be the only one (%v)", pool, err).
			On(api.KindVolume, api.Key(volume.Tenant, volume.Name))
	}
	if same, err = there.Source.Same(stays.Source); same || err != nil {
		if same && a.seen.first("twice/"+pool+"/"+keep) {
			a.log.Error("two pools use the same storage on this node; delete the empty one", "pool", pool, "volumes_in", keep)
		}
		return same, err
	}
	storage, spec, err := a.pool(view, pool)
	if err != nil {
		return false, err
	}
	return false, deleteWithRecord(ctx, a, storage, spec, volume.ID)
}

// leftMove reports whether the record names a move that has to be ended before
// anything else is done with the VM: no task carries it out, or the guest is to
// start, or the row may name another copy than the guest uses.
func (a *Agent) leftMove(s *sight) bool {
	one, _ := a.records.find(s.id)
	if one.Move == nil {
		return false
	}
	if one.Move.Equal || one.Move.Drop != "" || s.vm.On() && !s.executing() {
		return true
	}
	t := fsm.Tasks.Get(s.view, one.Move.Task)
	return t == nil || t.Ended()
}

// endLeftMove ends such a move. It holds nobody up that only the removal of the other
// copy is left to do, and that this does not succeed.
func (a *Agent) endLeftMove(ctx context.Context, s *sight) error {
	one, _ := a.records.find(s.id)
	decided := one.Move.Drop != ""
	err := a.settleMove(ctx, s)
	if err == nil {
		return errAgain // the volume may lie elsewhere than s says
	}
	if !decided || ctx.Err() != nil {
		return err
	}
	a.log.Debug("cannot remove volume copy yet; retrying later", "volume", one.Move.Volume, "pool", one.Move.Drop, "error", err)
	return nil
}

// dropLeftover removes what a move left under a volume's ID in another pool than
// its row names, once nobody moves the volume.
func (a *Agent) dropLeftover(ctx context.Context, pool string, found plugins.Stored) (gone bool, err error) {
	if found.Kind != api.KindVolume || a.diskRecords.KeepsVolume(found.ID, pool) || fsm.PoolUnsearched(a.view(), pool) {
		return false, nil
	}
	leftover := func() *api.Volume {
		view := a.view()
		if volume := volumeByID(view, found.ID); volume != nil && a.isLeftover(view, pool, volume) {
			return volume
		}
		return nil
	}
	if leftover() == nil {
		return false, nil // nobody is kept from it
	}
	release, _ := a.claims.take(leftoverClaim, found.ID)
	if release == nil {
		return false, nil
	}
	defer release()
	volume := leftover() // it may have changed hands
	if volume == nil {
		return false, nil
	}
	same, err := a.dropBeside(ctx, volume, pool, volume.Pool)
	if err != nil || same {
		return false, err
	}
	a.log.Info("removed leftover of a volume move", "pool", pool, "volume", api.Key(volume.Tenant, volume.Name))
	return true, nil
}

func (a *Agent) isLeftover(view *fsm.View, pool string, volume *api.Volume) bool {
	made := madeReplica(view, volume)
	if volume.Pool == pool || made == nil || made.Node != a.config.Name || made.Pool != volume.Pool {
		return false
	}
	for t := range fsm.Tasks.By(view, "object", api.KindVolume+"/"+api.Key(volume.Tenant, volume.Name)) {
		if t.Verb == api.TaskMoveVolume && !t.Ended() {
			return false
		}
	}
	return !a.records.moves(volume.ID)
}
