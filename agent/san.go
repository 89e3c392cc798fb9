package agent

import (
	"context"
	"maps"
	"time"

	"github.com/debvisor/debvisor/agent/internal/sanpool"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

const (
	highestWriteTimeout = 5 * time.Second
	sanStartAgain       = 2 * time.Second
	deviceStateMax      = 256 * api.MiB // of a snapshot with memory, mostly video memory
)

// addSAN adds the driver san to those of the configuration.
func addSAN(a *Agent) {
	c := &a.config
	if c.VolumeGroups == nil {
		return
	}
	a.san = sanpool.New(sanNode{Node{a}}, c.VolumeGroups)
	storage := map[string]plugins.Storage{api.PoolSAN: a.san}
	maps.Copy(storage, c.Storage)
	c.Storage = storage
	volumes := map[string]plugins.Volumes{api.PoolSAN: a.san}
	maps.Copy(volumes, c.Volumes)
	c.Volumes = volumes
}

func keepSANs(ctx context.Context, n Node) error {
	if n.a.san != nil {
		n.a.san.Run(ctx)
	}
	return nil
}

// sanNode implements sanpool.Node.
type sanNode struct{ Node }

func (n sanNode) GuestUses(volumeID string) bool {
	for _, id := range n.a.records.users(volumeID) {
		if d, here, err := n.a.domains.find(id); err == nil && here && executing(d) {
			return true
		}
	}
	return false // if the hypervisor is unreachable, the kernel refuses to remove a device that is open
}

func (n sanNode) HighestWrite(ctx context.Context, volumeID string, source plugins.Source) (highest int64) {
	hypervisor, ok := n.a.config.Disks.(interface {
		HighestWrite(ctx context.Context, id string, disk plugins.Source) (int64, error)
	})
	if !ok {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, highestWriteTimeout)
	defer cancel()
	for _, id := range n.a.records.users(volumeID) {
		if offset, err := hypervisor.HighestWrite(ctx, id, source); err == nil {
			highest = max(highest, offset)
		}
	}
	return highest
}

func isSAN(view *fsm.View, pool string) bool { return fsm.SANGroups.Get(view, pool) != nil }

// onSAN calls do if the pool has the driver san.
func onSAN(a *Agent, pool string, do func(plugins.PoolSpec) error) error {
	view := a.view()
	if !isSAN(view, pool) {
		return nil
	}
	_, spec, err := poolToRead(a, view, pool)
	if err != nil {
		return err
	}
	return do(spec)
}

// attach must precede the opening of a volume's source. It lasts until the job ends and no guest has the volume.
func attach(ctx context.Context, a *Agent, pool, id string) error {
	return onSAN(a, pool, func(spec plugins.PoolSpec) error { return a.san.Attach(ctx, spec, id) })
}

// findAttached is findStored for a caller that opens the volume.
func findAttached(ctx context.Context, a *Agent, view *fsm.View, volume *api.Volume) (plugins.Stored, error) {
	stored, err := a.findStored(ctx, view, volume)
	if err != nil {
		return stored, err
	}
	return stored, attach(ctx, a, volume.Pool, volume.ID)
}

// attachIncoming is volumeSource for a guest that still runs on another node.
func attachIncoming(ctx context.Context, a *Agent, view *fsm.View, volume *api.Volume) (plugins.Source, error) {
	err := onSAN(a, volume.Pool, func(spec plugins.PoolSpec) error { return a.san.AttachIncoming(ctx, spec, volume.ID) })
	if err != nil {
		return plugins.Source{}, err
	}
	return locateVolume(ctx, a, view, volume)
}

// awaitsSAN turns the refusal of a hold into a wait, so that it does not count as a failed start.
func awaitsSAN(view *fsm.View, err error) error {
	if refusal := api.AsError(err); api.CodeOf(err) == api.CodeUnavailable && refusal.Kind == api.KindPool && isSAN(view, refusal.Key) {
		return &polledError{waitingError{err.Error()}, sanStartAgain}
	}
	return err
}

// makeRoom does nothing for a volume that is gone or in another kind of pool.
func makeRoom(ctx context.Context, a *Agent, id string, demand sanpool.Demand) error {
	volume := volumeByID(a.view(), id)
	if volume == nil {
		return nil
	}
	return onSAN(a, volume.Pool, func(spec plugins.PoolSpec) error { return a.san.MakeRoom(ctx, spec, id, demand) })
}

// makeSnapshotRoom also provides for the guest's memory, which goes into the first disk unless a pool takes its own snapshots.
func makeSnapshotRoom(ctx context.Context, o *operation, row *api.Snapshot, spec plugins.SnapshotSpec) error {
	demand := sanpool.Demand{Snapshot: true}
	if memory := max(o.vm.MemoryBytes, o.vm.MemoryMax); spec.Memory && !hasPoolSnapshots(spec) {
		demand.MemoryBytes = memory + memory/256 + deviceStateMax // each page has a header
	}
	for _, disk := range row.Disks {
		if err := makeRoom(ctx, o.a, disk.VolumeID, demand); err != nil {
			return err
		}
		demand.MemoryBytes = 0
	}
	return nil
}

// prepareSANDeparture extends the volumes of a running guest, which is refused once its migration has begun.
func prepareSANDeparture(ctx context.Context, a *Agent, m *move) error {
	if r := a.openReader(m.o.id); r != nil && r.sanUse != nil { // it would remove its bitmaps after the handover
		return api.Errorf(api.CodeUnavailable, "a backup has not released its disks yet").On(api.KindVM, m.o.row.VM)
	}
	for _, file := range m.offer.Files {
		if file.Kind != api.KindVolume {
			continue
		}
		if err := makeRoom(ctx, a, file.ID, sanpool.Demand{}); err != nil {
			return err
		}
	}
	return nil
}

// closeCapture changes the bitmaps of SAN volumes only while no other node can have them.
func closeCapture(ctx context.Context, a *Agent, vmID string, r *reader, keep bool) error {
	if r.sanUse == nil {
		return r.captured.Close(ctx, keep)
	}
	closed := false
	err := leasedSnapshots{a: a}.on(r.sanUse.In(ctx), vmID, func(ctx context.Context) error {
		closed = true
		return r.captured.Close(ctx, keep)
	})
	if !closed {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = r.captured.Close(ended, false) // this only stops reading
	}
	return err
}

// copyImage creates a volume in a SAN pool, which stores no images.
func copyImage(ctx context.Context, a *Agent, r *api.Replica, volume *api.Volume, image *api.Image, spec plugins.VolumeSpec) (
	stored plugins.Stored, _ error) {
	to, err := a.place(a.view(), volume.Pool)
	if err != nil {
		return stored, err
	}
	from, err := a.ensureImage(ctx, image, fsm.DefaultPool)
	if err != nil {
		return stored, err
	}
	release, err := a.takeCopy(ctx, r, volume)
	if err != nil {
		return stored, err
	}
	defer release()
	tell, end := beginPercent(ctx, "copying", from)
	defer end()
	a.apart(func() { stored, err = to.volumes.CopyVolume(ctx, to.spec, spec, from, tell) })
	return stored, err
}

// ownedElsewhere reports whether a SAN volume belongs to a VM of another node, which alone may open it.
func ownedElsewhere(view *fsm.View, volume *api.Volume, node string) bool {
	for vm := range fsm.VMs.By(view, "volume", api.Key(volume.Tenant, volume.Name)) {
		if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != "" && i.Owner != node {
			return isSAN(view, volume.Pool)
		}
	}
	return false
}
