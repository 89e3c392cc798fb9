package agent

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// A guest that its storage guards goes on where its host is cut off. What keeps it from
// writing once it runs elsewhere is that the cluster knows, before it executes, who it is
// to its storage.

// openWithin is how soon after its start that must be known: a storage forgets who is not
// heard for half a minute.
const openWithin = 25 * time.Second

// watchFencing finds out whether volumes of a pool can be taken from lost hosts.
func (a *Agent) watchFencing(ctx context.Context, view *fsm.View, spec plugins.PoolSpec, status *api.PoolStatus) {
	fencing := a.fencing(view, spec.Name)
	if fencing == nil {
		return
	}
	err := fencing.CheckFencing(ctx, spec)
	if status.Fences = err == nil; err != nil {
		status.FencesText = printable(err.Error())
	}
}

// fencing is what a pool's storage offers; nil: nothing.
func (a *Agent) fencing(view *fsm.View, pool string) plugins.Fencing {
	p := fsm.Pools.Get(view, pool)
	if p == nil || a.config.Migrator == nil { // which lets guests go on that were started paused
		return nil
	}
	if p.Device != "" && a.config.Devices != nil {
		return a.config.Devices
	}
	return a.config.Fencing[p.Driver]
}

// enter has the device below a pool know this host before anything is opened there.
func (a *Agent) enter(ctx context.Context, spec plugins.PoolSpec) error {
	if spec.Device == "" || a.config.Devices == nil {
		return nil
	}
	return a.config.Devices.Enter(ctx, spec)
}

// opens reports whether the guest is to execute only once it is known who it is to its
// storage.
func opens(s *sight) bool {
	return s.row.Guard == api.HAStorage || s.row.Guard == "" && s.vm.HA == api.HAStorage
}

// startOpened starts a guest paused, has the cluster know whom to shut out, and lets it go
// on if it is still this node's.
func (a *Agent) startOpened(ctx context.Context, s *sight, spec plugins.DomainSpec, start func(context.Context, plugins.DomainSpec) error) error {
	if a.config.Migrator == nil {
		return api.Errorf(api.CodeConflict, "this node's hypervisor does not support storage fencing").On(api.KindVM, s.row.VM)
	}
	a.opening.begin(s.id, s.row.Gen)
	defer a.opening.end(s.id)
	if a.isLeaving() {
		return &waitingError{errLeaving.Message}
	}
	spec.Paused = true
	if err := start(ctx, spec); err != nil {
		return err
	}
	err := a.continueOpened(ctx, s.row)
	if err != nil {
		if _, failed := a.stop(context.WithoutCancel(ctx), s.id, 0); failed != nil {
			a.log.Warn("cannot stop a VM that is not allowed to run; it stays paused", "id", s.id, "error", failed) // endUnopened ends it
		}
	}
	return err
}

// continueOpened lets a paused guest go on once it is known who it is to its storage.
func (a *Agent) continueOpened(ctx context.Context, row *api.Instance) error {
	if one, _ := a.records.find(row.Name); !one.Opened {
		if err := a.open(ctx, row); err != nil {
			return err
		}
	}
	if now := fsm.Instances.Get(a.view(), row.Name); now == nil || now.Gen != row.Gen || now.Owner != a.config.Name || !a.leased() {
		return &waitingError{"waiting for this node's lease to be renewed"}
	}
	return a.config.Migrator.Continue(ctx, row.Name, row.Gen)
}

// open has the cluster know who a guest that has its disks open is to its storage.
func (a *Agent) open(ctx context.Context, row *api.Instance) error {
	ctx, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	view, epoch := a.view(), a.epoch()
	vm := vmByID(view, row.Name)
	if vm == nil || epoch == 0 {
		return errAgain
	}
	one, _ := a.records.find(row.Name)
	// Not a disk that was added since it started.
	wanted := slices.DeleteFunc(volumeIDs(view, vm), func(id string) bool { return !slices.Contains(one.Volumes, id) })
	held, err := a.holders(ctx, view, byPool(view, union(wanted, leftOpen(row))))
	if err != nil {
		return err
	}
	in := fsm.InstanceOpen{VM: row.Name, Gen: row.Gen, Node: a.config.Name, Epoch: epoch, Instead: []api.StorageHolder{}}
	if now := fsm.Instances.Get(view, row.Name); now != nil {
		in.Instead = append(in.Instead, now.Holders...)
	}
	for id, all := range held {
		guests := slices.DeleteFunc(all, func(h api.StorageHolder) bool { return slices.Contains(one.Before, h) })
		if len(guests) == 0 && slices.Contains(wanted, id) && !slices.Contains(one.Reads, id) { // a storage may not know its readers
			return api.Errorf(api.CodeUnavailable, "the storage does not report the VM as a client of volume %s", id).On(api.KindVM, row.VM)
		}
		in.Holders = append(in.Holders, guests...)
	}
	slices.SortFunc(in.Holders, func(a, b api.StorageHolder) int {
		return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name))
	}) // a repetition is the same
	_, err = a.propose(ctx, fsm.OpenInstance.Entry(in)) // not apart: a guest that arrives has no job
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return err
	}
	one.Opened = true
	return a.records.put(row.Name, one)
}

// heldBefore is who has the disks of a guest open that is about to come into being. Its storage
// keeps the name of one that was killed until the next one writes, and may shut that out by
// itself then, for a while only.
func (a *Agent) heldBefore(ctx context.Context, view *fsm.View, row *api.Instance, volumes []string) ([]api.StorageHolder, error) {
	ctx, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	held, err := a.holders(ctx, view, byPool(view, union(volumes, leftOpen(row))))
	return slices.Concat(slices.Collect(maps.Values(held))...), err
}

// holders is who has volumes open, by their IDs: of all whose storage can shut somebody out.
func (a *Agent) holders(ctx context.Context, view *fsm.View, inPools map[string][]string) (map[string][]api.StorageHolder, error) {
	out := map[string][]api.StorageHolder{}
	for pool, ids := range inPools {
		fencing := a.fencing(view, pool)
		if fencing == nil {
			continue // then nothing guards the guest, and Apply says so
		}
		_, spec, err := a.pool(view, pool)
		if err != nil {
			return nil, err
		}
		held, err := fencing.Holders(ctx, spec, ids)
		if err != nil {
			return nil, fmt.Errorf("list disk clients: %w", err)
		}
		for _, id := range ids {
			out[id] = nil
			for _, name := range held[id] {
				out[id] = append(out[id], api.StorageHolder{Pool: pool, Name: name})
			}
		}
	}
	return out, nil
}

// leftOpen is the IDs of volumes that were taken from a VM, and that its guest may have open.
func leftOpen(row *api.Instance) []string {
	var out []string
	for _, l := range row.LeftOpen {
		out = append(out, l.Volume)
	}
	return out
}

// byPool orders the IDs of volumes by their pools.
func byPool(view *fsm.View, volumes []string) map[string][]string {
	out := map[string][]string{}
	for _, id := range volumes {
		if v := volumeByID(view, id); v != nil {
			out[v.Pool] = append(out[v.Pool], id)
		}
	}
	return out
}

// endUnopened ends a guest that a former process of this agent left half started: nobody
// may know whom to shut out.
func (a *Agent) endUnopened(ctx context.Context, s *sight) (ended bool, err error) {
	one, _ := a.records.find(s.id)
	if !one.Opening || !s.executing() {
		return false, nil
	}
	a.log.Warn("force stopping a VM whose start did not complete", "vm", s.row.VM, "id", s.id, "gen", s.domain.Gen)
	if _, err := a.stop(ctx, s.id, 0); err != nil {
		return true, err
	}
	return true, a.settle(ctx, s.id)
}

// fenceWithin is how long storage has to shut a host out of one pool.
const fenceWithin = 30 * time.Second

// fenceGuest has storage shut out who the guest was that a VM was lost with. Whoever has the
// disks open by now is left alone: it may be the new owner, if somebody has confirmed meanwhile
// that the lost machine is off. Who is not recorded never executed.
func (a *Agent) fenceGuest(ctx context.Context, o *operation) error {
	var args api.FenceArgs
	if err := o.args(&args); err != nil {
		return err
	}
	vm := fsm.VMs.Get(o.view, o.task.Object)
	if vm == nil {
		return api.Errorf(api.CodeNotFound, "no longer exists").On(api.KindVM, o.task.Object)
	}
	row := fsm.Instances.Get(o.view, vm.ID)
	if !args.Awaited(row) {
		return api.Errorf(api.CodeConflict, "is no longer waiting for fencing").On(api.KindVM, o.task.Object)
	}
	volumes, holders := byPool(o.view, volumeIDs(o.view, vm)), map[string][]string{}
	for _, h := range row.Holders {
		holders[h.Pool] = append(holders[h.Pool], h.Name)
	}
	for pool, names := range holders {
		fencing := a.fencing(o.view, pool)
		_, spec, err := a.pool(o.view, pool)
		if err != nil {
			return err
		}
		if fencing == nil {
			return api.Errorf(api.CodeUnavailable, "node %s cannot fence hosts from this pool", a.config.Name).On(api.KindPool, pool)
		}
		o.step(ctx, 10, "fencing "+args.From+" from pool "+pool)
		within, cancel := context.WithTimeout(ctx, fenceWithin)
		err = fencing.ShutOut(within, spec, volumes[pool], names)
		cancel()
		if err != nil {
			return fmt.Errorf("fence %s: %w", args.From, err)
		}
	}
	a.log.Info("fenced failed host from storage", "vm", o.task.Object, "host", args.From, "gen", args.Gen, "holders", len(row.Holders))
	return nil
}
