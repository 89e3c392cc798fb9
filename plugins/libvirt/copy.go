package libvirt

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskio"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Disks = (*Hypervisor)(nil)

// mirrorXML is the copy under way of a disk, as libvirt tells it.
type mirrorXML struct {
	Type   string         `xml:"type,attr,omitempty"`
	Job    string         `xml:"job,attr,omitempty"`
	Ready  string         `xml:"ready,attr,omitempty"`
	Source *diskSourceXML `xml:"source"`
	Format *modelTypeXML  `xml:"format"`
}

// withDisk does something with a disk of an executing guest of ours while
// nothing else changes the guest.
func (h *Hypervisor) withDisk(ctx context.Context, id string, do func(ctx context.Context, c *conn, f *found, disk *diskXML) error, sources ...plugins.Source) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	return h.exclusive(ctx, id, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, id)
		if err != nil {
			return err
		}
		if f == nil || !f.executing() {
			return plugins.MissingDisk(id)
		}
		for i := range f.xml.Devices.Disks {
			disk := &f.xml.Devices.Disks[i]
			if slices.ContainsFunc(sources, disk.Source.is) {
				return do(ctx, c, f, disk)
			}
		}
		return plugins.MissingDisk(id)
	})
}

// GrowDisk implements plugins.Disks. QEMU makes the volume larger and tells
// the guest of it.
func (h *Hypervisor) GrowDisk(ctx context.Context, id string, disk plugins.Source, sizeBytes int64) error {
	return h.withDisk(ctx, id, func(ctx context.Context, c *conn, f *found, d *diskXML) error {
		if err := h.require(api.CapLiveResize); err != nil {
			return err
		}
		var capacity uint64
		err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
			_, capacity, _, err = l.DomainGetBlockInfo(f.handle, d.Target.Dev, 0)
			return err
		})
		// A device that was made larger may show its new size here before QEMU has
		// told the guest of it.
		if err != nil || capacity >= uint64(sizeBytes) && (disk.Kind != plugins.SourceBlock || disk.SAN()) {
			return err
		}
		if err := h.endTracking(ctx, f, noDisk); err != nil { // bitmaps grow with the disk
			return err
		}
		return c.call(ctx, func(l *libvirt.Libvirt) error {
			return l.DomainBlockResize(f.handle, d.Target.Dev, uint64(sizeBytes), libvirt.DomainBlockResizeBytes)
		})
	}, disk)
}

// CopyDisk implements plugins.Disks: QEMU mirrors the disk. Synchronous writes
// keep both equal once it is complete, so that losing either loses nothing.
func (h *Hypervisor) CopyDisk(ctx context.Context, id string, from, to plugins.Source) error {
	return h.withDisk(ctx, id, func(ctx context.Context, c *conn, f *found, d *diskXML) error {
		if err := h.require(api.CapLiveDiskCopy); err != nil {
			return err
		}
		if d.Mirror != nil {
			if d.Mirror.Source.is(to) {
				return nil
			}
			return api.Errorf(api.CodeConflict, "disk %s is already being copied to another location", d.Target.Dev).On(api.KindVM, f.xml.Name).
				Do("wait for that copy, or cancel its task")
		}
		if err := checkCopyMode(f, d, to); err != nil {
			return err
		}
		if err := h.endTracking(ctx, f, func(path string) bool { return path == from.Path }); err != nil {
			return err
		}
		if err := h.lendKeys(ctx, c, to); err != nil {
			return err
		}
		if err := h.grantAccess(ctx, c, to); err != nil {
			return err
		}
		if d.Driver != nil && d.Driver.IO == diskio.IOUring {
			// NFS before 4.2 cannot pad, but the fault needs a read that ends within microseconds.
			if err := diskio.PadForIOUring(to); err != nil && !errors.Is(err, errors.ErrUnsupported) {
				return fmt.Errorf("extend %s to whole blocks: %w", to.Path, err)
			}
		}
		kind, source := sourceXML(to)
		target := diskXML{Type: kind, Device: "disk", Driver: &diskDriverXML{Name: "qemu", Type: to.Format, Discard: "unmap"}, Source: source, Target: d.Target}
		if f.tuned() {
			target.Driver.MetadataCache = metadataCache(to)
		}
		text, err := xml.Marshal(struct {
			XMLName xml.Name `xml:"disk"`
			diskXML
		}{diskXML: target})
		if err != nil {
			return fmt.Errorf("encode disk: %w", err)
		}
		return c.call(ctx, func(l *libvirt.Libvirt) error {
			return l.DomainBlockCopy(f.handle, d.Target.Dev, string(text), mirrorParams(d, to),
				libvirt.DomainBlockCopyReuseExt|libvirt.DomainBlockCopyTransientJob|libvirt.DomainBlockCopySynchronousWrites)
		})
	}, from)
}

// DiskCopy implements plugins.Disks.
func (h *Hypervisor) DiskCopy(ctx context.Context, id string, from, to plugins.Source) (plugins.DiskCopy, error) {
	var out plugins.DiskCopy
	err := h.withDisk(ctx, id, func(ctx context.Context, c *conn, f *found, d *diskXML) error {
		if d.Source.is(to) {
			out = plugins.DiskCopy{Pivoted: true, Percent: 100}
			return nil
		}
		if d.Mirror == nil || !d.Mirror.Source.is(to) {
			return nil
		}
		h.throttleJob(id, d, from, to)
		out = plugins.DiskCopy{Active: true, Complete: d.Mirror.Ready == "yes"}
		if out.Complete {
			out.Percent = 100
			return nil
		}
		return c.call(ctx, func(l *libvirt.Libvirt) error {
			found, _, _, done, all, err := l.DomainGetBlockJobInfo(f.handle, d.Target.Dev, 0)
			if err == nil && found > 0 && all > 1 { // libvirt reports 0 of 1 while QEMU has no figures
				out.TotalBytes = int64(all)
				out.LeftBytes = int64(all - min(done, all))
				out.Percent = int(100 * min(done, all) / all)
			}
			return err
		})
	}, from, to)
	return out, err
}

// copied refuses a disk whose copy in that place is not complete.
func (d *diskXML) copied(vm string, to plugins.Source) error {
	if d.Mirror == nil || !d.Mirror.Source.is(to) || d.Mirror.Ready != "yes" {
		return api.Errorf(api.CodeConflict, "the copy of disk %s is not complete", d.Target.Dev).On(api.KindVM, vm)
	}
	return nil
}

// HoldDisk implements plugins.Disks. QEMU sends what a guest flushes to the source alone, and
// lets it write on when the copy fails. When it stops a guest it flushes every image that it
// has open, the copy too.
func (h *Hypervisor) HoldDisk(ctx context.Context, id string, from, to plugins.Source) error {
	err := h.withDisk(ctx, id, func(ctx context.Context, _ *conn, f *found, d *diskXML) error {
		switch err := d.copied(id, to); {
		case err != nil:
			return err
		case f.mark.Guarded:
			return h.stopGuarded(ctx, f)
		case f.state != libvirt.DomainRunning:
			return nil // others know why it stands
		}
		return h.suspend(ctx, f, h.heldPath(id))
	}, from)
	if err != nil {
		return err
	}
	// It may have broken before the guest stood still.
	return h.withDisk(ctx, id, func(_ context.Context, _ *conn, _ *found, d *diskXML) error { return d.copied(id, to) }, from)
}

// LetGo implements plugins.Disks.
func (h *Hypervisor) LetGo(ctx context.Context, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	return h.exclusive(ctx, id, func(ctx context.Context) error {
		if !h.held(id) {
			return nil
		}
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, id)
		if err != nil {
			return err
		}
		if f == nil || !f.executing() {
			return h.forgetStill(id)
		}
		return h.goOn(ctx, f.handle, id)
	})
}

// PivotDisk implements plugins.Disks.
func (h *Hypervisor) PivotDisk(ctx context.Context, id string, from, to plugins.Source) error {
	return h.withDisk(ctx, id, func(ctx context.Context, c *conn, f *found, d *diskXML) error {
		if !d.Source.is(to) {
			if err := d.copied(f.xml.Name, to); err != nil {
				return err
			}
			err := c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
				return l.DomainBlockJobAbort(f.handle, d.Target.Dev, libvirt.DomainBlockJobAbortPivot)
			})
			if err != nil {
				return err
			}
		}
		return h.recordMove(context.WithoutCancel(ctx), c, f, from, to)
	}, from, to)
}

// LastUsed implements plugins.Disks. libvirt changes the definition of a guest in
// the same step as it changes the source of its disk.
func (h *Hypervisor) LastUsed(ctx context.Context, id string, one, other plugins.Source) (plugins.Source, error) {
	if err := plugins.CheckID(id); err != nil {
		return plugins.Source{}, err
	}
	var used plugins.Source
	err := h.exclusive(ctx, id, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, id)
		if err != nil {
			return err
		}
		if f == nil {
			return plugins.MissingDisk(id)
		}
		for _, disk := range f.xml.Devices.Disks {
			for _, source := range []plugins.Source{one, other} {
				if disk.Source.is(source) {
					used = source
					return nil
				}
			}
		}
		return plugins.MissingDisk(id)
	})
	return used, err
}

// CancelCopy implements plugins.Disks.
func (h *Hypervisor) CancelCopy(ctx context.Context, id string, from, to plugins.Source) error {
	return h.withDisk(ctx, id, func(ctx context.Context, c *conn, f *found, d *diskXML) error {
		if d.Mirror == nil || !d.Mirror.Source.is(to) {
			return nil
		}
		return c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
			return l.DomainBlockJobAbort(f.handle, d.Target.Dev, 0)
		})
	}, from, to)
}

// Unpause implements plugins.Disks.
func (h *Hypervisor) Unpause(ctx context.Context, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	return h.exclusive(ctx, id, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, id)
		if err != nil {
			return err
		}
		if f == nil || !f.executing() {
			return plugins.MissingDisk(id)
		}
		if f.mark.Guarded {
			return api.Errorf(api.CodeConflict, "has lease-based HA, so only the supervisor can resume it").On(api.KindVM, f.xml.Name)
		}
		if f.state != libvirt.DomainPaused || f.reason != int32(libvirt.DomainPausedIoerror) {
			return nil
		}
		return c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error { return l.DomainResume(f.handle) })
	})
}
