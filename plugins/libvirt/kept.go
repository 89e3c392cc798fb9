package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// tpmDir is where libvirt keeps what guests have stored in their TPM, by the ID of the
// domain.
const tpmDir = "/var/lib/libvirt/swtpm"

// What was set aside of guests lies below StateDir/set-aside/ID, in a directory for each
// time at which a guest had written to it last.
const (
	keptDir      = "set-aside"
	keptAt       = "2006-01-02T15-04-05.000Z"
	keptFilesMax = 3 * api.SnapshotsPerVMMax // of one guest; swtpm has one or two, and each snapshot up to two
	keptTimesMax = 8                         // of one guest: the first, and the last ones
)

// stored is what a guest has stored beside its disks: files by their names, and when the
// last of them was written.
type stored struct {
	files map[string][]byte
	at    time.Time
}

// setAside copies what the TPM and the firmware of a domain that does not execute have
// stored here, before a guest that arrives replaces it. It goes by the files: the domain may
// have been without a TPM last.
func (h *Hypervisor) setAside(id string) error {
	s := stored{files: map[string][]byte{}}
	tpm, err := h.tpmDir()
	if err != nil {
		return err
	}
	err = errors.Join(
		s.readIn(h.guestDir(id), func(name string) bool { return name == nvramFile }),
		s.readIn(filepath.Join(tpm, id), func(name string) bool { return path.Base(name) != ".lock" }))
	if err != nil {
		return api.Errorf(api.CodeUnavailable, "cannot archive the VM's old TPM and UEFI state on this node: %v", err).
			Do("run the agent as root, or migrate the VM to another node")
	}
	if len(s.files) == 0 {
		return nil
	}
	dir := filepath.Join(h.config.StateDir, keptDir, id, s.at.UTC().Format(keptAt))
	if _, err := os.Stat(dir); err == nil {
		return nil // before an arrival that was broken off
	}
	err = s.write(dir)
	if err == nil {
		err = h.thinOut(filepath.Dir(dir))
	}
	if err != nil {
		return fmt.Errorf("archive TPM and UEFI state: %w", err)
	}
	h.config.Logger.Warn("archived the TPM and UEFI state of a VM before replacing it", "id", id, "dir", dir)
	return nil
}

func (h *Hypervisor) tpmDir() (string, error) { return h.daemonPath(tpmDir) }

// daemonPath reaches a path as the daemon sees it, which may have a root of its own.
func (h *Hypervisor) daemonPath(path string) (string, error) {
	daemon, err := daemonOf(h.config.Socket)
	if err != nil {
		return "", err
	}
	root := fmt.Sprintf("/proc/%d/root/", daemon)
	if _, err := os.Stat(root); err != nil {
		root = "/" // not ours to look at: a daemon beside us, as on any host
	}
	return filepath.Join(root, path), nil
}

// readIn adds the files of a directory that are wanted. One that is missing has none.
func (s *stored) readIn(dir string, wanted func(name string) bool) error {
	root, err := os.OpenRoot(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() || !wanted(name) {
			return err
		}
		if len(s.files) == keptFilesMax {
			return api.Errorf(api.CodeLimit, "%s has more than %d files", dir, keptFilesMax)
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if info.ModTime().After(s.at) {
			s.at = info.ModTime()
		}
		s.files[name], err = readVariables(root, name)
		return err
	})
}

// write makes a directory of the files, with all of them or not at all.
func (s *stored) write(dir string) error {
	temp, of := dir+".new", filepath.Dir(dir)
	if err := os.RemoveAll(temp); err != nil {
		return err
	}
	folders := []string{temp}
	for name, raw := range s.files {
		file := filepath.Join(temp, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		if err := writeFile(file, raw); err != nil {
			return err
		}
		folders = append(folders, filepath.Dir(file))
	}
	if err := syncFolders(folders...); err != nil {
		return err
	}
	if err := os.Rename(temp, dir); err != nil {
		return err
	}
	return syncFolders(of, filepath.Dir(of), filepath.Dir(filepath.Dir(of)))
}

// thinOut removes what was set aside beyond keptTimesMax. The first one stays: it may be from
// before the VM ever started elsewhere, with the keys of its disks.
func (h *Hypervisor) thinOut(dir string) error {
	times, err := os.ReadDir(dir) // ordered by name, which is the time
	if err != nil {
		return err
	}
	for i := 1; i <= len(times)-keptTimesMax; i++ {
		old := times[i]
		h.config.Logger.Warn("removed the oldest archived TPM and UEFI state of a VM", "dir", filepath.Join(dir, old.Name()))
		if err := os.RemoveAll(filepath.Join(dir, old.Name())); err != nil {
			return err
		}
	}
	return nil
}

func syncFolders(dirs ...string) error {
	for _, dir := range dirs {
		root, err := os.OpenRoot(dir)
		if err != nil {
			return err
		}
		if err := errors.Join(plugins.SyncFolder(root), root.Close()); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom prepares for a guest that is about to arrive as the definition says: a domain of
// its ID or of its name may have been left here.
func (h *Hypervisor) makeRoom(ctx context.Context, c *conn, id, definition string) error {
	arriving, err := decodeDomain(definition)
	if err != nil {
		return err
	}
	old, err := h.look(ctx, c, id)
	if err != nil {
		return err
	}
	if old != nil {
		if err := h.setAside(id); err != nil {
			return err
		}
	}
	if next := arriving.markOf(h.config.ClusterID); old != nil && next != nil && next.Gen != old.mark.Gen {
		if err := h.dropFirmware(id); err != nil {
			return err
		}
	}
	return h.claimName(ctx, c, arriving.Name, id, old)
}

// Kept implements plugins.Migrator.
func (h *Hypervisor) Kept(context.Context) ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(h.config.StateDir, keptDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list archived TPM and UEFI state: %w", err)
	}
	var out []string
	for _, e := range entries {
		if uuid.Validate(e.Name()) == nil {
			out = append(out, e.Name())
		}
	}
	return out, nil
}

// DropKept implements plugins.Migrator.
func (h *Hypervisor) DropKept(_ context.Context, id string) error {
	if err := plugins.CheckID(id); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(h.config.StateDir, keptDir, id)); err != nil {
		return fmt.Errorf("remove archived TPM and UEFI state: %w", err)
	}
	return nil
}
