package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Beside a guest's other files these say that this package let the guest stand still, and
// has not let it go on yet.
const (
	stillFile = "standstill" // for a snapshot: whoever lists the guests next lets it go on
	heldFile  = "held"       // by HoldDisk, until LetGo
)

// QEMU takes all disks of a guest at one instant by itself where it keeps their
// snapshots: in files. Disks in a store that keeps its own are taken while the
// guest stands still: QEMU has carried out and flushed every write by then.

func (h *Hypervisor) stillPath(id string) string {
	return filepath.Join(h.config.StateDir, id, stillFile)
}

func (h *Hypervisor) heldPath(id string) string {
	return filepath.Join(h.config.StateDir, id, heldFile)
}

// standStill lets a running guest stand still until release. Should this process
// die before, whoever lists the guests next lets it go on.
func (h *Hypervisor) standStill(ctx context.Context, f *found) (release func() error, err error) {
	if f.mark.Guarded {
		return func() error { return nil }, h.stopGuarded(ctx, f)
	}
	if f.state != libvirt.DomainRunning {
		return func() error { return nil }, nil // it stands still, and others know why
	}
	id := f.xml.UUID
	h.setStill(id, true)
	release = func() error {
		defer h.setStill(id, false)
		return h.goOn(context.WithoutCancel(ctx), f.handle, id)
	}
	if err := h.suspend(ctx, f, h.stillPath(id)); err != nil {
		return nil, errors.Join(err, release())
	}
	return release, nil
}

// suspend stops a running guest after it has noted that.
func (h *Hypervisor) suspend(ctx context.Context, f *found, note string) error {
	c, err := h.connect(ctx)
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(note), 0o711) // #nosec G301 -- QEMU, as another user, passes through
	if err == nil {
		err = writeFile(note, []byte("\n"))
	}
	if err != nil {
		return fmt.Errorf("record that the VM is paused: %w", err)
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error { return l.DomainSuspend(f.handle) })
}

// held reports whether the guest stands still until LetGo.
func (h *Hypervisor) held(id string) bool {
	_, err := os.Stat(h.heldPath(id))
	return err == nil
}

// goOn lets a guest go on that standStill stopped. One that has ended, or runs,
// is no error.
func (h *Hypervisor) goOn(ctx context.Context, handle libvirt.Domain, id string) error {
	c, err := h.connect(ctx)
	if err != nil {
		return err
	}
	var state int32
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		if state, _, err = l.DomainGetState(handle, 0); err == nil && libvirt.DomainState(state) == libvirt.DomainPaused {
			err = l.DomainResume(handle)
		}
		return err
	})
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return fmt.Errorf("resume VM: %w", err)
	}
	return h.forgetStill(id)
}

// forgetStill removes the notes that a guest stands still. One of an earlier start
// would let a guest go on that arrives, or reads its memory, and has to wait.
func (h *Hypervisor) forgetStill(id string) error {
	for _, note := range []string{h.stillPath(id), h.heldPath(id)} {
		if err := os.Remove(note); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("record that the VM has resumed: %w", err)
		}
	}
	return nil
}

func (h *Hypervisor) setStill(id string, still bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if still {
		h.still[id] = struct{}{}
	} else {
		delete(h.still, id)
	}
}

// standsBriefly reports whether somebody who let the guest stand still is about to let it go on.
func (h *Hypervisor) standsBriefly(id string) bool {
	h.mu.Lock()
	_, still := h.still[id]
	h.mu.Unlock()
	return still || h.held(id)
}

// wake looks at a guest that is paused: whether it is so for a moment, for a
// snapshot that is being taken or a disk that changes over. One that a former life
// of this process left so for a snapshot is let go on.
func (h *Hypervisor) wake(ctx context.Context, f *found) (momentary bool) {
	id := f.xml.UUID
	if f.state != libvirt.DomainPaused {
		return false
	}
	if h.standsBriefly(id) {
		return true
	}
	if _, err := os.Stat(h.stillPath(id)); err != nil {
		return false
	}
	release := h.locks.try(id)
	if release == nil {
		return true // somebody works on it, and lets it go on
	}
	defer release()
	if err := h.goOn(ctx, f.handle, id); err != nil {
		h.config.Logger.Warn("cannot resume VM after a snapshot; it stays paused", "id", id, "error", err)
		return false
	}
	h.config.Logger.Info("VM resumed after an interrupted snapshot", "id", id)
	return true
}

// awake is the guest, which the caller works on alone, after it was let go on
// where an interrupted snapshot left it standing.
func (h *Hypervisor) awake(ctx context.Context, c *conn, f *found) (*found, error) {
	if f == nil || f.state != libvirt.DomainPaused || f.mark.Guarded {
		return f, nil
	}
	if _, err := os.Stat(h.stillPath(f.xml.UUID)); err != nil {
		return f, nil
	}
	if err := h.goOn(ctx, f.handle, f.xml.UUID); err != nil {
		return nil, err
	}
	return h.look(ctx, c, f.xml.UUID)
}

// snapshotStill takes the disks of a guest that executes, some of which lie in
// stores that keep snapshots themselves, and its memory.
func (h *Hypervisor) snapshotStill(ctx context.Context, m *monitor, f *found, spec plugins.SnapshotSpec) (memoryBytes int64, err error) {
	files, stored := divide(spec.Disks)
	for _, d := range stored {
		if !f.xml.writes(d.Source) {
			return 0, notAttached(d)
		}
	}
	within := spec
	within.Disks, within.Memory = files, false
	nodes, have, err := m.nodes(ctx, within)
	if err != nil {
		return 0, err
	}
	kept, err := plugins.CountSnapshot(ctx, h.disks, stored, spec.ID)
	if err != nil {
		return 0, err
	}
	memoryBytes, err = h.memorySize(spec.DomainID, spec.ID)
	if err != nil || have == len(files) && kept == len(stored) && spec.Memory == (memoryBytes > 0) {
		return memoryBytes, err
	}
	drop := func(ctx context.Context) error {
		return errors.Join(m.drop(ctx, within), plugins.DropDisks(ctx, h.disks, stored, spec.ID), h.dropMemory(spec.DomainID, spec.ID))
	}
	if have+kept > 0 || memoryBytes > 0 { // the guest has executed since
		if err := drop(ctx); err != nil {
			return 0, err
		}
	}
	if spec.Memory { // it is saved by a migration
		if err := h.endTracking(ctx, f, everyDisk); err != nil {
			return 0, err
		}
	}
	release, err := h.standStill(ctx, f)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, release()) }()
	if len(files) > 0 {
		err = m.take(ctx, nodes, within)
	}
	if err == nil {
		err = plugins.SnapshotDisks(ctx, h.disks, stored, spec.ID)
	}
	if err == nil && spec.Memory {
		err = h.saveMemory(ctx, m, f, spec.ID)
	}
	if err != nil {
		return 0, errors.Join(err, drop(context.WithoutCancel(ctx)))
	}
	return h.memorySize(spec.DomainID, spec.ID)
}

// divide tells the disks that are files from those in other stores.
func divide(disks []plugins.DiskSpec) (files, stored []plugins.DiskSpec) {
	for _, d := range disks {
		if d.Source.Image() {
			files = append(files, d)
		} else {
			stored = append(stored, d)
		}
	}
	return files, stored
}

// writes reports whether the guest may write to the source.
func (d *domainXML) writes(source plugins.Source) bool {
	for _, disk := range d.Devices.Disks {
		if disk.Source.is(source) {
			return disk.ReadOnly == nil
		}
	}
	return false
}
