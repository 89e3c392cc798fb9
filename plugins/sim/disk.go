package sim

import (
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Disks = (*Hypervisor)(nil)

// diskCopy is a simulated copy of a disk.
type diskCopy struct {
	From, To plugins.Source
	BegunAt  time.Time
}

// withDisk finds an executing guest that has a disk of one of the sources, and
// its place in the spec. The guest is locked until release is called.
func (h *Hypervisor) withDisk(ctx context.Context, id string, sources ...plugins.Source) (d *domain, at int, err error) {
	if err := h.usable(ctx); err != nil {
		return nil, 0, err
	}
	d = h.acquire(id, false)
	if d == nil {
		return nil, 0, plugins.MissingDisk(id)
	}
	r := d.record.Load()
	if r != nil && r.executing() {
		at = slices.IndexFunc(r.Spec.Disks, func(disk plugins.DiskSpec) bool { return slices.Contains(sources, disk.Source) })
		if at >= 0 {
			return d, at, nil
		}
	}
	h.release(d)
	return nil, 0, plugins.MissingDisk(id)
}

// GrowDisk implements plugins.Disks.
func (h *Hypervisor) GrowDisk(ctx context.Context, id string, disk plugins.Source, sizeBytes int64) error {
	d, _, err := h.withDisk(ctx, id, disk)
	if err != nil {
		return err
	}
	defer h.release(d)
	if err := h.need(api.CapLiveResize); err != nil {
		return err
	}
	return growFile(disk.Path, sizeBytes)
}

// CopyDisk implements plugins.Disks. The copy is complete after Config.CopyTime.
func (h *Hypervisor) CopyDisk(ctx context.Context, id string, from, to plugins.Source) error {
	if err := h.need(api.CapLiveDiskCopy); err != nil {
		return err
	}
	d, _, err := h.withDisk(ctx, id, from)
	if err != nil {
		return err
	}
	defer h.release(d)
	r := *d.record.Load()
	for _, c := range r.Copies {
		if c.From != from {
			continue
		}
		if c.To == to {
			return nil
		}
		return api.Errorf(api.CodeConflict, "the disk is already being copied to another location").On(api.KindVM, id).
			Do("wait for that copy, or cancel its task")
	}
	r.Copies = append(slices.Clone(r.Copies), diskCopy{From: from, To: to, BegunAt: time.Now().UTC()})
	return h.save(d, &r, "copy begun")
}

// DiskCopy implements plugins.Disks.
func (h *Hypervisor) DiskCopy(ctx context.Context, id string, from, to plugins.Source) (plugins.DiskCopy, error) {
	d, at, err := h.withDisk(ctx, id, from, to)
	if err != nil {
		return plugins.DiskCopy{}, err
	}
	defer h.release(d)
	r := d.record.Load()
	if r.Spec.Disks[at].Source == to {
		return plugins.DiskCopy{Pivoted: true, Percent: 100}, nil
	}
	for _, c := range r.Copies {
		if c.From == from && c.To == to {
			return h.progress(c), h.mirror(c)
		}
	}
	return plugins.DiskCopy{}, nil
}

// mirror makes both copies equal, once that is what they are. What a guest writes later
// is safe in the source alone, until it stands still or uses the copy.
func (h *Hypervisor) mirror(c diskCopy) error {
	if !h.progress(c).Complete {
		return nil
	}
	held, file, err := contentAt(c.From.Path, "")
	if err != nil {
		return err
	}
	return alterVolume(c.To.Path, func(v *volumeRecord) (err error) {
		v.content, err = adoptContent(c.To.Path, held, file)
		return err
	})
}

func (h *Hypervisor) progress(c diskCopy) plugins.DiskCopy {
	gone := time.Since(c.BegunAt)
	if gone >= h.config.CopyTime {
		return plugins.DiskCopy{Active: true, Complete: true, Percent: 100}
	}
	return plugins.DiskCopy{Active: true, Percent: int(100 * gone / h.config.CopyTime)}
}

// HoldDisk implements plugins.Disks.
func (h *Hypervisor) HoldDisk(ctx context.Context, id string, from, to plugins.Source) error {
	d, _, err := h.withDisk(ctx, id, from)
	if err != nil {
		return err
	}
	defer h.release(d)
	r := *d.record.Load()
	i := slices.IndexFunc(r.Copies, func(c diskCopy) bool { return c.From == from && c.To == to })
	if i < 0 || !h.progress(r.Copies[i]).Complete {
		return api.Errorf(api.CodeConflict, "the copy of the disk is not complete").On(api.KindVM, id)
	}
	if err := h.stopGuarded(&r); err != nil {
		return err
	}
	r.Still = true
	if err := h.save(d, &r, "held"); err != nil {
		return err
	}
	return h.mirror(r.Copies[i])
}

// LetGo implements plugins.Disks.
func (h *Hypervisor) LetGo(ctx context.Context, id string) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	d := h.acquire(id, false)
	if d == nil {
		return nil
	}
	defer h.release(d)
	r := d.record.Load()
	if r == nil || !r.Still {
		return nil
	}
	out := *r
	out.Still = false
	return h.save(d, &out, "let go")
}

// Stands reports whether the guest stands still until LetGo: it writes nothing then.
func (h *Hypervisor) Stands(id string) bool {
	d := h.find(id)
	if d == nil {
		return false
	}
	r := d.record.Load()
	return r != nil && r.Still
}

// PivotDisk implements plugins.Disks.
func (h *Hypervisor) PivotDisk(ctx context.Context, id string, from, to plugins.Source) error {
	d, at, err := h.withDisk(ctx, id, from, to)
	if err != nil {
		return err
	}
	defer h.release(d)
	r := *d.record.Load()
	if r.Spec.Disks[at].Source == to {
		return nil
	}
	i := slices.IndexFunc(r.Copies, func(c diskCopy) bool { return c.From == from && c.To == to })
	if i < 0 || !h.progress(r.Copies[i]).Complete {
		return api.Errorf(api.CodeConflict, "the copy of the disk is not complete").On(api.KindVM, id)
	}
	if err := h.mirror(r.Copies[i]); err != nil {
		return err
	}
	r.Copies = slices.Delete(slices.Clone(r.Copies), i, i+1)
	r.Spec.Disks = slices.Clone(r.Spec.Disks)
	r.Spec.Disks[at].Source = to
	return h.save(d, &r, "disk moved")
}

// LastUsed implements plugins.Disks.
func (h *Hypervisor) LastUsed(ctx context.Context, id string, one, other plugins.Source) (plugins.Source, error) {
	if err := h.usable(ctx); err != nil {
		return plugins.Source{}, err
	}
	d := h.acquire(id, false)
	if d == nil {
		return plugins.Source{}, plugins.MissingDisk(id)
	}
	defer h.release(d)
	if r := d.record.Load(); r != nil {
		for _, disk := range r.Spec.Disks {
			if disk.Source == one || disk.Source == other {
				return disk.Source, nil
			}
		}
	}
	return plugins.Source{}, plugins.MissingDisk(id)
}

// CancelCopy implements plugins.Disks.
func (h *Hypervisor) CancelCopy(ctx context.Context, id string, from, to plugins.Source) error {
	d, _, err := h.withDisk(ctx, id, from, to)
	if err != nil {
		return err
	}
	defer h.release(d)
	r := *d.record.Load()
	r.Copies = slices.DeleteFunc(slices.Clone(r.Copies), func(c diskCopy) bool { return c.From == from && c.To == to })
	return h.save(d, &r, "copy cancelled")
}

// BreakCopies ends every copy of a guest's disks, as an error of the storage
// does: the guest goes on with what it had.
func (h *Hypervisor) BreakCopies(id string) error {
	return h.alter(id, "copy broken", func(r *record) *record {
		out := *r
		out.Copies = nil
		return &out
	})
}

// Unpause implements plugins.Disks.
func (h *Hypervisor) Unpause(ctx context.Context, id string) error {
	if err := h.usable(ctx); err != nil {
		return err
	}
	d := h.acquire(id, false)
	if d == nil {
		return plugins.MissingDisk(id)
	}
	defer h.release(d)
	r := d.record.Load()
	if r == nil || !r.executing() {
		return plugins.MissingDisk(id)
	}
	if r.State != api.InstancePaused || r.Reason != reasonIOError {
		return nil
	}
	if r.LocksLost {
		return h.save(d, r.with(api.InstancePaused, reasonIOError), "paused") // the repeated write fails too
	}
	return h.save(d, r.with(api.InstanceRunning, "unpaused"), "resumed")
}

const reasonIOError = "i/o error"

// FailStorage pauses an executing guest as QEMU does whose disk takes no more.
func (h *Hypervisor) FailStorage(id string) error {
	return h.alter(id, "paused", func(r *record) *record { return r.with(api.InstancePaused, reasonIOError) })
}
