package libvirt

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/writeback"
	"github.com/debvisor/debvisor/plugins"
)

// Where all disks of a guest are files its memory lies within the first of them,
// and goes where they go. With a disk in another store it is a file beside the
// guest's other files, which a migration takes along, and which libvirt writes and reads: it
// lets QEMU have no file by name that is not part of the guest.

const memoryPrefix = "memory-" // of its file; the ID of the snapshot follows

// memorySpare is what stays free where a guest's memory is written, in bytes.
const memorySpare = api.GiB / 4

func (h *Hypervisor) memoryPath(id, snapshot string) string {
	return filepath.Join(h.config.StateDir, id, memoryPrefix+snapshot)
}

// memorySize is what was written for the memory of a guest at a snapshot; 0: it
// is not here.
func (h *Hypervisor) memorySize(id, snapshot string) (int64, error) {
	found, err := os.Stat(h.memoryPath(id, snapshot))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("find snapshot memory file: %w", err)
	}
	return found.Size(), nil
}

// CheckSavedMemory refuses to go back to a snapshot with memory whose memory is not here,
// before anything is touched.
func (h *Hypervisor) CheckSavedMemory(spec plugins.SnapshotSpec) error {
	if _, stored := divide(spec.Disks); !spec.Memory || len(stored) == 0 {
		return nil
	}
	size, err := h.memorySize(spec.DomainID, spec.ID)
	if err == nil && size == 0 {
		err = api.Errorf(api.CodeNotFound, "its saved memory is not on this node").On(api.KindSnapshot, spec.ID).
			Do("clone its disks instead[[: %s]]", cmdline.New("vm clone VM NAME --snapshot SNAPSHOT"))
	}
	return err
}

func (h *Hypervisor) dropMemory(id, snapshot string) error {
	path := h.memoryPath(id, snapshot)
	for _, name := range []string{path, path + ".part"} {
		if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove snapshot memory file: %w", err)
		}
	}
	return nil
}

// saveMemory writes the memory of a guest that stands still to a file. It has its
// name once it is whole.
func (h *Hypervisor) saveMemory(ctx context.Context, m *monitor, f *found, snapshot string) error {
	path := h.memoryPath(f.xml.UUID, snapshot)
	if err := h.dropMemory(f.xml.UUID, snapshot); err != nil {
		return err
	}
	if err := roomFor(filepath.Dir(path), f.xml.Memory.kib()*api.KiB); err != nil {
		return err
	}
	text, err := memorySnapshotXML(f.xml, snapshot, path+".part")
	if err != nil {
		return err
	}
	stop, err := h.throttleMemory(ctx, f.handle, path+".part")
	if err != nil {
		return err
	}
	err = m.saving(f.xml.UUID).call(ctx, m.conn, func(l *libvirt.Libvirt) error {
		_, err := l.DomainSnapshotCreateXML(f.handle, text, uint32(libvirt.DomainSnapshotCreateNoMetadata))
		return err
	})
	stop()
	if err == nil {
		err = os.Rename(path+".part", path)
	}
	if err != nil {
		return fmt.Errorf("save the VM's memory: %w", err)
	}
	return nil
}

// roomFor refuses to fill the file system of a directory.
func roomFor(dir string, bytes int64) error {
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("check free space for the VM's memory: %w", err)
	}
	if free := int64(stat.Bavail) * stat.Bsize; free < bytes+memorySpare {
		return api.Errorf(api.CodeLimit, "%s has only %s free for the VM's memory", dir, api.FormatSize(free)).At("memory").
			Allow("%s or more", api.FormatSize(bytes+memorySpare)).Do("free space there, or omit memory")
	}
	return nil
}

// memorySnapshotXML asks libvirt for the memory alone: the disks are kept apart.
func memorySnapshotXML(d *domainXML, name, path string) (string, error) {
	type disk struct {
		Name     string `xml:"name,attr"`
		Snapshot string `xml:"snapshot,attr"`
	}
	type memory struct {
		Snapshot string `xml:"snapshot,attr"`
		File     string `xml:"file,attr"`
	}
	want := struct {
		XMLName xml.Name `xml:"domainsnapshot"`
		Name    string   `xml:"name"`
		Memory  memory   `xml:"memory"`
		Disks   []disk   `xml:"disks>disk"`
	}{Name: name, Memory: memory{"external", path}}
	for _, one := range d.Devices.Disks {
		want.Disks = append(want.Disks, disk{one.Target.Dev, "no"})
	}
	raw, err := xml.Marshal(want)
	if err != nil {
		return "", fmt.Errorf("encode snapshot: %w", err)
	}
	return string(raw), nil
}

// restore starts the guest where it was when saveMemory wrote its memory, as the
// description says.
func (h *Hypervisor) restore(ctx context.Context, c *conn, domain plugins.DomainSpec, snapshot, text string) error {
	h.remember(domain.ID)
	err := c.call(ctx, func(l *libvirt.Libvirt) error {
		_, err := l.DomainDefineXMLFlags(text, 0)
		return err
	})
	if err != nil {
		return err
	}
	m, err := dial(ctx, h.config.Socket) // of its own: it takes long
	if err != nil {
		return err
	}
	defer m.close()
	flags := libvirt.DomainSaveRunning
	if domain.Guarded || domain.Paused {
		flags = libvirt.DomainSavePaused
	}
	enclosed := func() error { return nil }
	if domain.Guarded {
		enclosed = h.encloseSoon(domain.ID, domain.Gen)
	}
	err = loading(domain.ID).call(context.WithoutCancel(ctx), m, func(l *libvirt.Libvirt) error {
		return l.DomainRestoreFlags(h.memoryPath(domain.ID, snapshot), libvirt.OptString{text}, uint32(flags))
	})
	if err = cmp.Or(err, enclosed()); err != nil { // the next listing ends one that is not enclosed
		return fmt.Errorf("restore the VM's memory: %w", err)
	}
	h.config.Logger.Info("VM resumed from snapshot", "id", domain.ID, "name", domain.Name, "snapshot", snapshot)
	return nil
}

// memories is the lengths of all that are kept of a guest, by the IDs of their snapshots.
func (h *Hypervisor) memories(id string) (map[string]int64, error) {
	entries, err := os.ReadDir(h.guestDir(id))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list snapshot memory files: %w", err)
	}
	out := map[string]int64{}
	for _, e := range entries {
		if snapshot, ok := strings.CutPrefix(e.Name(), memoryPrefix); ok && plugins.CheckID(snapshot) == nil {
			if out[snapshot], err = h.memorySize(id, snapshot); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

func (h *Hypervisor) sendMemories(ctx context.Context, id string, lengths map[string]int64, w io.Writer) error {
	for _, snapshot := range slices.Sorted(maps.Keys(lengths)) {
		f, err := os.Open(h.memoryPath(id, snapshot))
		if err != nil {
			return err
		}
		if err := errors.Join(plugins.WriteExtents(ctx, w, f, nil, lengths[snapshot], func(int64) {}), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// receiveMemories stores what sendMemories wrote. Each has its name once it is whole.
func (h *Hypervisor) receiveMemories(ctx context.Context, id string, lengths map[string]int64, r io.Reader) error {
	for _, snapshot := range slices.Sorted(maps.Keys(lengths)) {
		n := lengths[snapshot]
		if plugins.CheckID(snapshot) != nil || n < 0 || n > 2*api.MemoryMax || len(lengths) > keptFilesMax {
			return api.Invalid("memories", "invalid entry %.64q of %d bytes", snapshot, n).Allow("at most %d, named by snapshot ID", keptFilesMax)
		}
		if err := h.dropMemory(id, snapshot); err != nil {
			return err
		}
		if err := roomFor(h.guestDir(id), n); err != nil {
			return err
		}
		path := h.memoryPath(id, snapshot)
		f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		err = plugins.ReadExtents(ctx, r, writeback.NewWriter(f), n)
		if err == nil {
			err = f.Truncate(n)
		}
		if err == nil {
			err = f.Sync()
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		if err := os.Rename(path+".part", path); err != nil {
			return err
		}
	}
	return syncFolders(h.guestDir(id))
}
