package libvirt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// What a guest has stored travels as the lengths of its files by their names, and then their
// bytes, in the order of the names. The memories of snapshots follow, as extents.

const (
	tpmFolder    = "tpm2"        // below the guest's directory in tpmDir
	hostStateMax = 256 * api.MiB // of all files; OVMF's variables have 528 KiB for each snapshot
)

var _ plugins.HostStates = (*Hypervisor)(nil)

// ofFirmware reports whether a file of a guest has its variables, or the variables or the TPM state of a snapshot.
func ofFirmware(name string) bool {
	if snapshot, ok := strings.CutPrefix(name, keptTPMPrefix); ok {
		return plugins.CheckSnapshotName(snapshot) == nil
	}
	snapshot := strings.TrimSuffix(strings.TrimPrefix(name, variablesPrefix), variablesSuffix)
	return name == nvramFile || name == keptVariables(snapshot) && plugins.CheckSnapshotName(snapshot) == nil
}

// ofTPM reports whether a file has a part of what a TPM has stored.
func ofTPM(name string) bool {
	folder, file := path.Split(name)
	return folder == tpmFolder+"/" && strings.HasPrefix(file, tpmFolder+"-")
}

// hostManifest comes first: the lengths in bytes.
type hostManifest struct {
	Files    map[string]int64 `json:"files"`    // by name
	Memories map[string]int64 `json:"memories"` // by ID of the snapshot
}

// onGuest does work on a guest while nothing else changes it. f is nil when there is no domain.
func (h *Hypervisor) onGuest(ctx context.Context, id string, do func(ctx context.Context, c *conn, f *found) error) error {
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
		return do(ctx, c, f)
	})
}

// SendHostState implements plugins.HostStates.
func (h *Hypervisor) SendHostState(ctx context.Context, id string, w io.Writer) error {
	s := stored{files: map[string][]byte{}}
	err := h.onGuest(ctx, id, func(_ context.Context, _ *conn, f *found) error {
		if idle(f) != nil {
			return s.readIn(h.guestDir(id), func(name string) bool { return name != nvramFile && ofFirmware(name) })
		}
		tpm, err := h.tpmDir()
		if err != nil {
			return err
		}
		return errors.Join(s.readIn(h.guestDir(id), ofFirmware), s.readIn(filepath.Join(tpm, id), ofTPM))
	})
	if err != nil {
		return fmt.Errorf("read the VM's TPM and UEFI state: %w", err)
	}
	memories, err := h.memories(id)
	if err != nil {
		return err
	}
	if err := s.send(w, memories); err != nil {
		return err
	}
	return h.sendMemories(ctx, id, memories, w)
}

// send writes the manifest and the files. The memories that it announces have to follow.
func (s *stored) send(w io.Writer, memories map[string]int64) error {
	m := hostManifest{Files: map[string]int64{}, Memories: memories}
	var all bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		m.Files[name] = int64(len(s.files[name]))
		all.Write(s.files[name])
	}
	if err := plugins.WriteManifest(w, m); err != nil {
		return err
	}
	_, err := all.WriteTo(w)
	return err
}

// readHostState reads the files by their names, and refuses any that a guest does not store.
func readHostState(lengths map[string]int64, r io.Reader) (map[string][]byte, error) {
	files, left := map[string][]byte{}, int64(hostStateMax)
	for _, name := range slices.Sorted(maps.Keys(lengths)) {
		n := lengths[name]
		if !ofFirmware(name) && !ofTPM(name) || n < 0 || n > left || len(files) == keptFilesMax {
			return nil, api.Invalid("files", "invalid file %.64q of %d bytes", name, n).Allow("at most %d TPM and UEFI files, %s in total",
				keptFilesMax, api.FormatSize(hostStateMax))
		}
		files[name], left = make([]byte, n), left-n
		if _, err := io.ReadFull(r, files[name]); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// ReceiveHostState implements plugins.HostStates. The domain is defined before the files are
// written, so that there are never any that no listing leads to.
func (h *Hypervisor) ReceiveHostState(ctx context.Context, spec plugins.DomainSpec, r io.Reader) error {
	var m hostManifest
	if err := plugins.ReadManifest(r, &m); err != nil {
		return err
	}
	files, err := readHostState(m.Files, r)
	if err != nil || len(files)+len(m.Memories) == 0 {
		return err
	}
	spec.TPM = slices.ContainsFunc(slices.Collect(maps.Keys(files)), ofTPM)
	if variables, ok := files[nvramFile]; ok && !h.isXen() { // a Xen node only keeps them for a return to KVM
		if err := h.checkVariables(len(variables)); err != nil {
			return err
		}
		spec.Firmware = "uefi"
	}
	if err := checkSpec(spec, h.config.ClusterID); err != nil {
		return err
	}
	err = h.onGuest(ctx, spec.ID, func(ctx context.Context, c *conn, f *found) error {
		if err := idle(f); err != nil {
			return err
		}
		if f != nil && !spec.TPM && files[nvramFile] == nil {
			return h.writeHostState(spec, files) // nothing takes the place of what that domain keeps
		}
		text, err := h.prepare(ctx, c, h.placeholder(spec))
		if err != nil {
			return err
		}
		if err := h.makeRoom(ctx, c, spec.ID, text); err != nil {
			return err
		}
		h.remember(spec.ID)
		err = c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
			_, err := l.DomainDefineXMLFlags(text, 0)
			return err
		})
		if err != nil {
			return err
		}
		return h.writeHostState(spec, files)
	})
	if err != nil {
		return err
	}
	return h.receiveMemories(ctx, spec.ID, m.Memories, r)
}

// placeholder is a spec that this node can define to hold a guest's state. The next start replaces it.
func (h *Hypervisor) placeholder(spec plugins.DomainSpec) plugins.DomainSpec {
	if h.isXen() {
		spec.Firmware = ""
	}
	return spec
}

// checkVariables refuses those of another build of UEFI than guests start with here.
func (h *Hypervisor) checkVariables(sizeBytes int) error {
	f, err := findFirmware(h.config.FirmwareDir, "")
	if err != nil {
		return err
	}
	info, err := os.Stat(f.vars)
	if err == nil && info.Size() != int64(sizeBytes) {
		return api.Errorf(api.CodeConflict, "its UEFI variables have %d bytes, but this node's firmware expects %d", sizeBytes, info.Size()).
			Do("install the same version of the Debian package ovmf on all nodes")
	}
	return err
}

// writeHostState puts the files where the next start finds them. libvirt hands them to the
// users of QEMU and swtpm then.
func (h *Hypervisor) writeHostState(spec plugins.DomainSpec, files map[string][]byte) error {
	if err := writeFilesIn(h.guestDir(spec.ID), files, ofFirmware); err != nil || !spec.TPM {
		return err
	}
	all, err := h.tpmDir()
	if err != nil {
		return err
	}
	dir := filepath.Join(all, spec.ID, tpmFolder)
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("create TPM state directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- swtpm, as another user, passes through
		return fmt.Errorf("create TPM state directory: %w", err)
	}
	if err := writeFilesIn(dir, files, ofTPM); err != nil {
		return err
	}
	return syncFolders(all, filepath.Dir(all))
}

func writeFilesIn(dir string, files map[string][]byte, wanted func(name string) bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	for name, raw := range files {
		if !wanted(name) {
			continue
		}
		if err := plugins.ReplaceFile(root, path.Base(name), raw); err != nil {
			return err
		}
	}
	return syncFolders(filepath.Dir(dir))
}
