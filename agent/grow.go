package agent

import (
	"context"
	"errors"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// mustGrow reports whether a volume is smaller on disk than its row asks for.
func (a *Agent) mustGrow(volume *api.Volume, r *api.Replica) bool {
	return r.Kind == api.KindVolume && r.State == api.ReplicaReady && !r.Delete && r.From == "" && r.SizeBytes > 0 && volume.SizeBytes > r.SizeBytes
}

// growing is mustGrow for a replica alone.
func (a *Agent) growing(view *fsm.View, r *api.Replica) bool {
	if r.Kind != api.KindVolume || r.State != api.ReplicaReady {
		return false
	}
	volume := volumeByID(view, r.OfID)
	return volume != nil && a.mustGrow(volume, r)
}

// growReplica makes a volume of this node larger that no VM with an owner uses.
// Any other is grown in the job of its VM, which knows its guest.
func (a *Agent) growReplica(ctx context.Context, view *fsm.View, r *api.Replica) error {
	if !a.growing(view, r) {
		return nil
	}
	volume := volumeByID(view, r.OfID)
	for vm := range fsm.VMs.By(view, "volume", api.Key(volume.Tenant, volume.Name)) {
		if i := fsm.Instances.Get(view, vm.ID); i != nil && i.Owner != "" {
			a.addInstance(vm.ID)
			return nil
		}
	}
	release, err := a.claimIdle(ctx, volume, "it is being resized")
	if err != nil {
		return err
	}
	defer release()
	return a.growOffline(outsideVMJob(ctx, a), view, volume, r)
}

// growDisks makes the volumes of a VM as large as their rows ask for, and tells
// the guest if it executes. What goes wrong is shown with the replica.
func (a *Agent) growDisks(ctx context.Context, s *sight) error {
	if a.openReader(s.id) != nil {
		return nil // the reader's end brings a new look
	}
	var all []error
	for _, d := range s.vm.Disks {
		volume := fsm.Volumes.Get(s.view, api.Key(s.vm.Tenant, d.Volume))
		if volume == nil {
			continue
		}
		r := madeReplica(s.view, volume)
		if r == nil || !a.mustGrow(volume, r) {
			continue
		}
		if s.executing() {
			all = append(all, a.growOnline(ctx, s, volume, r))
			continue
		}
		release, holder := a.claims.takeSoon(ctx, "vm "+s.row.VM+" is resizing it", volume.ID)
		if release == nil {
			all = append(all, api.Errorf(api.CodeUnavailable, "is in use: %s", holder).On(api.KindVolume, r.Of))
			continue
		}
		all = append(all, a.growOffline(ctx, s.view, volume, r))
		release()
	}
	return errors.Join(all...)
}

// regrowDisks gives the disks of a VM their recorded sizes again. In most pools, a rollback also restores the size that a disk had
// at the snapshot. A guest that resumes from its memory expects that size, so its disks grow afterwards.
func regrowDisks(ctx context.Context, a *Agent, s *sight) error {
	d, here, err := a.domains.find(s.id)
	if err != nil {
		return err
	}
	for _, disk := range s.vm.Disks {
		volume := *fsm.Volumes.Get(s.view, api.Key(s.vm.Tenant, disk.Volume))
		r := madeReplica(s.view, &volume)
		if r == nil || disk.ReadOnly {
			continue
		}
		volume.SizeBytes = r.SizeBytes
		stored, err := a.findStored(ctx, s.view, &volume)
		switch {
		case err != nil || stored.SizeBytes >= r.SizeBytes:
		case here && executing(d):
			err = a.growOnline(ctx, s, &volume, r)
		default:
			err = a.growOffline(ctx, s.view, &volume, r)
		}
		if err != nil {
			return fmt.Errorf("resize disk %s after the rollback: %w", disk.Name, err)
		}
	}
	return nil
}

func madeReplica(view *fsm.View, volume *api.Volume) *api.Replica {
	for r := range fsm.Replicas.By(view, "of_id", volume.ID) {
		if r.State == api.ReplicaReady && !r.Delete && r.From == "" {
			return r
		}
	}
	return nil
}

func (a *Agent) growOffline(ctx context.Context, view *fsm.View, volume *api.Volume, r *api.Replica) error {
	_, pool, err := a.pool(view, volume.Pool)
	if err == nil {
		err = checkReleased(ctx, a, "", volume.ID)
	}
	var stored plugins.Stored
	if err == nil {
		if store := a.config.Volumes[a.driver(view, volume.Pool)]; store != nil {
			stored, err = store.GrowVolume(ctx, pool, volume.ID, volume.SizeBytes)
		} else {
			err = api.Errorf(api.CodeUnavailable, "its driver cannot resize volumes").On(api.KindPool, volume.Pool)
		}
	}
	return a.reportSize(ctx, r, stored, err)
}

func (a *Agent) growOnline(ctx context.Context, s *sight, volume *api.Volume, r *api.Replica) error {
	source, err := a.volumeSource(ctx, s.view, volume)
	switch {
	case err != nil:
	case a.config.Disks == nil:
		err = api.Errorf(api.CodeUnavailable, "the hypervisor cannot resize a disk of a running VM; it will be resized when the VM is off")
	default:
		within, cancel := context.WithTimeout(ctx, actTimeout)
		defer cancel()
		err = a.growUnder(within, s.view, s.id, volume, volume.Pool, source, volume.SizeBytes)
		if api.CodeOf(err) == api.CodeNotFound {
			// The guest started without the disk: the volume grows by itself.
			return a.growOffline(ctx, s.view, volume, r)
		}
	}
	var stored plugins.Stored
	if err == nil {
		stored, err = a.findStored(ctx, s.view, volume)
	}
	return a.reportSize(ctx, r, stored, err)
}

// growUnder makes a disk of a guest that executes larger. QEMU can do so with a
// file or an image of Ceph; a device it is only told of.
func (a *Agent) growUnder(ctx context.Context, view *fsm.View, id string, volume *api.Volume, pool string, source plugins.Source, bytes int64) error {
	err := onSAN(a, pool, func(spec plugins.PoolSpec) (err error) {
		bytes, err = a.san.Reserve(ctx, spec, volume.ID, bytes)
		return err
	})
	if err != nil {
		return err
	}
	if source.Kind == plugins.SourceBlock && !source.SAN() {
		at, err := a.place(view, pool)
		if err != nil {
			return err
		}
		stored, err := at.volumes.GrowVolume(ctx, at.spec, volume.ID, bytes)
		if err != nil {
			return err
		}
		bytes = stored.SizeBytes
	}
	return a.config.Disks.GrowDisk(ctx, id, source, bytes)
}

// reportSize proposes what size a volume has reached, or why it has not.
func (a *Agent) reportSize(ctx context.Context, r *api.Replica, stored plugins.Stored, failed error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	epoch := a.epoch()
	if epoch == 0 {
		return errUnregistered
	}
	report := fsm.ReplicaSize{Replica: r.Name, Node: a.config.Name, Epoch: epoch, SizeBytes: stored.SizeBytes, UsedBytes: stored.UsedBytes}
	if failed != nil {
		report.Reason = printable("resize failed: " + failed.Error())
		if r.Reason == report.Reason {
			return failed
		}
	}
	var err error
	a.apart(func() { _, err = a.propose(ctx, fsm.SizeReplica.Entry(report)) })
	return errors.Join(failed, err)
}
