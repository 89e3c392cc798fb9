package libvirt

import (
	"context"
	"encoding/binary"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// libvirt gives a disk to QEMU's user when a guest starts, and back to root when the guest ends. NFS
// checks the owner on every request, so ending a leftover guest would cut off the one that now runs
// on another node. Disks in shared directories are therefore exempt, and the adapter sets their owner.
// Only libvirt's DAC driver is turned off: AppArmor must still add the disks to the guest's profile.

const (
	modelDAC       = "dac"
	chainDepthMax  = 200  // files below one disk; libvirt accepts no more
	backingNameMax = 1023 // bytes; the limit of the qcow2 format
)

// sourceLabelXML overrides what one security driver does with a disk and its backing files.
type sourceLabelXML struct {
	Model   string `xml:"model,attr,omitempty"`
	Relabel string `xml:"relabel,attr,omitempty"`
}

func labelsOf(s plugins.Source) []sourceLabelXML {
	if s.SharedDir == "" {
		return nil
	}
	return []sourceLabelXML{{Model: modelDAC, Relabel: "no"}}
}

// setLabels replaces the DAC label in the source element of an existing definition with that of s.
func setLabels(source *element, s plugins.Source) {
	source.Children = slices.DeleteFunc(source.Children, func(c *element) bool {
		model := c.attr("model")
		return c.XMLName.Local == "seclabel" && model != nil && *model == modelDAC
	})
	for _, label := range labelsOf(s) {
		source.Children = append(source.Children, &element{XMLName: xml.Name{Local: "seclabel"}, Attrs: []xml.Attr{
			{Name: xml.Name{Local: "model"}, Value: label.Model}, {Name: xml.Name{Local: "relabel"}, Value: label.Relabel},
		}})
	}
}

// withoutLabels removes the labels of labelsOf from a definition as libvirt formats it. A snapshot
// must not keep them, because it may be started by a version that leaves the owner to libvirt.
func withoutLabels(definition string) string {
	return strings.ReplaceAll(definition, "<seclabel model='dac' relabel='no'/>", "")
}

// grantAccess gives the sources that are in shared directories, and their backing files, to QEMU's user.
func (h *Hypervisor) grantAccess(ctx context.Context, c *conn, sources ...plugins.Source) error {
	sources = slices.DeleteFunc(slices.Clone(sources), func(s plugins.Source) bool { return s.SharedDir == "" })
	if len(sources) == 0 {
		return nil
	}
	uid, gid, ok := qemuUser(ctx, c)
	if !ok || uid == 0 {
		return ctx.Err()
	}
	for _, s := range sources {
		err := chownChain(s, uid, gid)
		if refusedByServer(err) {
			// The export may give QEMU access in another way. If it does not, QEMU reports the file.
			h.config.Logger.Warn("cannot change the owner of a shared disk", "path", s.Path, "error", err)
		} else if err != nil {
			return fmt.Errorf("give QEMU access to %s: %w", s.Path, err)
		}
	}
	return nil
}

// closeGuestDirs lets only QEMU's group pass through Config.GuestDirs. That also hides the files whose modes QEMU and libvirt choose,
// and the images that guests share. It acts once for each connection, because the group can change with a restart of the daemon.
func (h *Hypervisor) closeGuestDirs(ctx context.Context, c *conn) {
	if len(h.config.GuestDirs) == 0 || c.dirsClosed.Load() {
		return
	}
	gid, known := os.Getegid(), true // Xen's device model runs as root
	if !h.isXen() {
		_, gid, known = qemuUser(ctx, c)
	}
	if !known {
		return
	}
	c.dirsClosed.Store(true)
	for _, dir := range h.config.GuestDirs {
		if err := admitOnly(dir, gid); err != nil {
			h.config.Logger.Warn("cannot close a directory with files of VMs to other local users", "error", err)
		}
	}
}

// admitOnly changes the group first, so that running guests never lose their access.
func admitOnly(dir string, gid int) error {
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- QEMU, as another user, passes through
		return err
	}
	if err := os.Chown(dir, -1, gid); err != nil {
		return err
	}
	return os.Chmod(dir, 0o710) // #nosec G302 -- only QEMU's group passes through
}

// uses reports whether one of the domain's drives has the source.
func (d *domainXML) uses(s plugins.Source) bool {
	return slices.ContainsFunc(d.Devices.Disks, func(x diskXML) bool { return x.Source.is(s) })
}

// refusedByServer reports whether the file system does not let root change owners, e.g. NFS with root_squash.
func refusedByServer(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL)
}

// chownChain sets the owner of a disk and its backing files. It never leaves the pool's directory.
func chownChain(s plugins.Source, uid, gid int) error {
	root, err := os.OpenRoot(s.SharedDir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	name, err := filepath.Rel(s.SharedDir, s.Path)
	if err != nil {
		return err
	}
	for depth := range chainDepthMax + 1 {
		backing, err := chownLayer(root, name, depth > 0, uid, gid)
		if err != nil || backing == "" {
			return err
		}
		name = filepath.Join(filepath.Dir(name), backing)
	}
	return fmt.Errorf("the disk has more than %d backing files", chainDepthMax)
}

// chownLayer gives one file of a chain to a user alone, and returns the name of its backing file, if any.
func chownLayer(root *os.Root, name string, readOnly bool, uid, gid int) (backing string, err error) {
	f, err := root.Open(name) // an open file has fresh attributes on NFS
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(stat.Uid) != uid {
		err = f.Chown(uid, gid)
	}
	public := info.Mode().Perm()&0o004 != 0
	if err == nil && public { // QEMU's arguments will show the path of this image to every local user
		err = f.Chmod(info.Mode().Perm() &^ 0o077)
	}
	if err != nil && !(readOnly && public && refusedByServer(err)) {
		return "", err
	}
	// A pool names its files by format. The start of a raw disk is the guest's data, whatever it looks like.
	if filepath.Ext(name) != "."+api.FormatQCOW2 {
		return "", nil
	}
	return backingName(f)
}

// backingName reads the name of the backing file from a qcow2 header; empty: there is none.
func backingName(r io.ReaderAt) (string, error) {
	var header struct {
		_      [8]byte // magic and version
		Offset int64
		Length uint32
	}
	if err := binary.Read(io.NewSectionReader(r, 0, int64(binary.Size(header))), binary.BigEndian, &header); err != nil {
		return "", fmt.Errorf("read qcow2 header: %w", err)
	}
	if header.Offset == 0 {
		return "", nil
	}
	name := make([]byte, min(header.Length, backingNameMax))
	if _, err := r.ReadAt(name, header.Offset); err != nil {
		return "", fmt.Errorf("read name of backing file: %w", err)
	}
	return string(name), nil
}
