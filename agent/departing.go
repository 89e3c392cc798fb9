package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// What only the machines at both ends know of a move is asked of them before anybody
// accepts it, so that it is told with everything else that is in the way.

const (
	moveEndTimeout = 10 * time.Second // for what one end of a move finds out
	moveLooksMax   = 8                // of these at a time, with those that nobody waits for any more
)

// MoveFrom is what the node of a VM says of moving its guest away.
type MoveFrom struct {
	Reasons []*api.Error `json:"reasons,omitzero"` // against it; none: it may leave
	Machine string       `json:"machine,omitzero"` // of MoveTo
}

// MoveTo asks a node whether it would take a guest in.
type MoveTo struct {
	Machine string `json:"machine,omitzero"` // see plugins.GuestUse
}

// MoveFrom looks at the running guest of a VM that this node owns, and tells everything
// that keeps it here; nothing of one that does not run, or not yet. It changes nothing. It is
// CodeNotFound where the VM is another's.
func (a *Agent) MoveFrom(ctx context.Context, id string) (MoveFrom, error) {
	view := a.view()
	row, vm := fsm.Instances.Get(view, id), vmByID(view, id)
	if vm == nil || row == nil || row.Owner != a.config.Name {
		return MoveFrom{}, api.Errorf(api.CodeNotFound, "is not running on node %s", a.config.Name).On(api.KindInstance, id).
			Do("retry; the VM may have migrated")
	}
	ctx, cancel := context.WithTimeout(ctx, moveEndTimeout)
	defer cancel()
	var l departing
	err := a.lookInTime(ctx, func() (err error) {
		l, err = a.departing(ctx, view, vm)
		return err
	})
	switch {
	case err != nil:
		return MoveFrom{}, api.Errorf(api.CodeUnavailable, "%s", printable(err.Error()))
	case a.config.Migrator != nil && l.gen != row.Gen:
		return MoveFrom{}, nil
	}
	return MoveFrom{Reasons: l.reasons, Machine: l.machine}, nil
}

// MoveTo tells everything that this machine has against taking a guest in, beside what
// placement knows. It changes nothing.
func (a *Agent) MoveTo(ctx context.Context, in MoveTo) ([]*api.Error, error) {
	if a.config.Migrator == nil {
		return []*api.Error{api.Errorf(api.CodeConflict, "does not accept incoming migrations").On(api.KindNode, a.config.Name)}, nil
	}
	if a.isLeaving() {
		return []*api.Error{api.Errorf(api.CodeUnavailable, "is stopping").On(api.KindNode, a.config.Name)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, moveEndTimeout)
	defer cancel()
	err := a.lookInTime(ctx, func() error { return a.config.Migrator.Admit(ctx, plugins.GuestUse{Machine: in.Machine}) })
	if api.CodeOf(err) != api.CodeConflict {
		return nil, err
	}
	refusal := *api.AsError(err)
	return []*api.Error{refusal.On(api.KindNode, a.config.Name)}, nil
}

// lookInTime returns when look has, or ctx ends. A look at a dead mount hears of no context: it is
// left behind, and keeps its place among those that may be under way, so that they do not pile up.
// What it writes may be read only if there is no error.
func (a *Agent) lookInTime(ctx context.Context, look func() error) error {
	late := func() error {
		return api.Errorf(api.CodeUnavailable, "timed out: its storage or hypervisor may be hung").On(api.KindNode, a.config.Name)
	}
	select {
	case a.looks <- struct{}{}:
	case <-ctx.Done():
		return late()
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-a.looks }()
		done <- look()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return late()
	}
}

// departing is a guest that is to leave this machine.
type departing struct {
	gen     uint64 // of what runs; 0: nothing does
	offer   offer
	machine string
	reasons []*api.Error // why it cannot
}

// departing finds out what a guest uses here, and everything of it that cannot move. An error
// says that this cannot be known now.
func (a *Agent) departing(ctx context.Context, view *fsm.View, vm *api.VM) (l departing, err error) {
	key := api.Key(vm.Tenant, vm.Name)
	if a.config.Migrator == nil {
		l.reasons = append(l.reasons, api.Errorf(api.CodeConflict, "node %s does not support live migration", a.config.Name).On(api.KindVM, key))
		return l, nil
	}
	use, err := a.config.Migrator.Describe(ctx, vm.ID)
	if err != nil && api.CodeOf(err) != api.CodeConflict {
		return l, err
	}
	if err != nil {
		refusal := *api.AsError(err)
		l.reasons = append(l.reasons, refusal.On(api.KindVM, key))
	}
	l.gen, l.machine, l.offer.NICs = use.Gen, use.Machine, use.NICs
	if len(use.Files) > 0 {
		if err := a.offered(ctx, view, vm, use.Files, &l); err != nil {
			return l, err
		}
	}
	if use.SpecRevision == vm.Modified || a.config.Updater == nil {
		l.reasons = append(l.reasons, strayNICs(view, vm, use.NICs)...)
	} else if len(strayNICs(view, vm, use.NICs)) > 0 {
		return l, api.Errorf(api.CodeUnavailable, "its NICs are being changed").On(api.KindVM, key)
	}
	return l, nil
}

// offered finds out which volumes and images the files of a guest are. Pools that have none of
// them are not looked at, as far as that can be: any of them may hang.
func (a *Agent) offered(ctx context.Context, view *fsm.View, vm *api.VM, files []plugins.FileUse, l *departing) error {
	stored := map[string]offeredFile{}
	missing := func(f plugins.FileUse) bool {
		_, found := stored[f.Path]
		return !found
	}
	var unknown error // which pools could not be looked at
	var reachable []*api.Pool
	for _, pool := range a.poolsFor(view, vm) {
		if err := findExpected(ctx, a, view, pool, expectedIn(view, vm, pool, files), stored); err != nil {
			unknown = errors.Join(unknown, fmt.Errorf("list pool %s: %w", pool.Name, err))
			continue
		}
		reachable = append(reachable, pool)
		if !slices.ContainsFunc(files, missing) {
			break
		}
	}
	for _, pool := range reachable { // for other drivers, and files that the VM's configuration no longer names
		if !slices.ContainsFunc(files, missing) {
			break
		}
		if err := a.storedIn(ctx, view, pool, stored); err != nil {
			unknown = errors.Join(unknown, fmt.Errorf("list pool %s: %w", pool.Name, err))
		}
	}
	for _, f := range files {
		switch {
		case !missing(f):
			l.offer.Files = append(l.offer.Files, stored[f.Path])
		case unknown != nil:
			return unknown // it may be there
		default:
			l.reasons = append(l.reasons, api.Errorf(api.CodeConflict, "its drive %s uses a file outside the pools of node %s", printable(f.Drive),
				a.config.Name).
				On(api.KindVM, api.Key(vm.Tenant, vm.Name)).Do("detach the devices that were attached outside debvisor"))
		}
	}
	return nil
}

// poolsFor lists the pools of this node: first those of the VM's volumes, then the one of the
// images, then those where only something may lie that the VM does not have any more.
func (a *Agent) poolsFor(view *fsm.View, vm *api.VM) []*api.Pool {
	near := map[string]int{fsm.DefaultPool: 1}
	for _, d := range vm.Disks {
		if volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)); volume != nil {
			near[volume.Pool] = 2
		}
	}
	var out []*api.Pool
	for pool := range fsm.Pools.All(view) {
		if pool.On(a.config.Name) {
			out = append(out, pool)
		}
	}
	slices.SortStableFunc(out, func(x, y *api.Pool) int { return cmp.Compare(near[y.Name], near[x.Name]) })
	return out
}

// expectedIn names the VM's volumes in a pool, and the images there that the guest's files are named after.
func expectedIn(view *fsm.View, vm *api.VM, pool *api.Pool, files []plugins.FileUse) (expected []plugins.Stored) {
	for _, d := range vm.Disks {
		if volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)); volume != nil && volume.Pool == pool.Name {
			expected = append(expected, plugins.Stored{Kind: api.KindVolume, ID: volume.ID})
		}
	}
	for _, f := range files {
		id, _, _ := strings.Cut(filepath.Base(f.Path), ".")
		id = id[max(0, len(id)-len(vm.ID)):] // without the driver's prefix
		for r := range fsm.Replicas.By(view, "of_id", id) {
			if r.Kind == api.KindImage && r.Pool == pool.Name {
				expected = append(expected, plugins.Stored{Kind: api.KindImage, ID: id})
				break
			}
		}
	}
	return expected
}

// findExpected adds those of the expected objects that a pool has, by their paths. It adds nothing if that would take a listing.
func findExpected(ctx context.Context, a *Agent, view *fsm.View, pool *api.Pool, expected []plugins.Stored, all map[string]offeredFile,
) error {
	finder, ok := finderOf(a.config.Storage[pool.Driver])
	if !ok || len(expected) == 0 {
		return nil
	}
	_, spec, err := poolToRead(a, view, pool.Name)
	if err != nil {
		return err
	}
	for _, e := range expected {
		found, err := finder.Find(ctx, spec, e.Kind, e.ID)
		if err != nil {
			return err
		}
		addOffered(all, pool, found)
	}
	return nil
}

// storedIn adds every volume and image that a pool has on this machine, by its path.
func (a *Agent) storedIn(ctx context.Context, view *fsm.View, pool *api.Pool, all map[string]offeredFile) error {
	storage, spec, err := poolToRead(a, view, pool.Name)
	if err != nil {
		return err
	}
	listed, err := storage.List(ctx, spec)
	if err != nil {
		return err
	}
	addOffered(all, pool, listed)
	return nil
}

func addOffered(all map[string]offeredFile, pool *api.Pool, listed []plugins.Stored) {
	for _, s := range listed {
		if _, known := all[s.Source.Path]; !known {
			all[s.Source.Path] = offeredFile{Path: s.Source.Path, Kind: s.Kind, ID: s.ID, Copy: s.Kind == api.KindVolume && !pool.SeenByAll()}
		}
	}
}

// strayNICs lists the interfaces of a guest that its VM does not have, or has on another
// network: at the destination there would be no rules for them.
func strayNICs(view *fsm.View, vm *api.VM, nics []plugins.NICSpec) []*api.Error {
	bridges, macs := map[string]bool{}, map[string]bool{}
	for _, n := range vm.NICs {
		macs[n.MAC] = true
		if network := fsm.Networks.Get(view, api.Key(vm.Tenant, n.Network)); network != nil {
			bridges[network.Device()] = true
		}
	}
	var out []*api.Error
	for _, n := range nics {
		why := ""
		switch {
		case !bridges[n.Bridge]:
			why = fmt.Sprintf("its NIC %s is on bridge %q, which none of the VM's networks uses", printable(n.MAC), printable(n.Bridge))
		case !macs[n.MAC]:
			why = fmt.Sprintf("its NIC %s is no longer in the VM's configuration, so no firewall rules would apply to it", printable(n.MAC))
		default:
			continue
		}
		out = append(out, api.Errorf(api.CodeConflict, "%s", why).On(api.KindVM, api.Key(vm.Tenant, vm.Name)).
			Do("restart the VM to apply the pending NIC changes"))
	}
	return out
}
