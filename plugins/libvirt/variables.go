package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// variablesMax bounds the file of a firmware's variables; OVMF's has 528 KiB.
const variablesMax = 64 << 20

// The variables of a guest's firmware and its TPM state are kept like one more disk of it, whose
// source is the guest's directory: so a revert puts them back with the disks, or
// neither, whatever interrupts it.
const sourceVariables = "variables"

// What is kept of them lies beside them, under the name of the snapshot.
const (
	variablesPrefix = "nvram-"
	variablesSuffix = ".fd"
)

// variables reaches the variables of guests' firmware.
type variables struct{ h *Hypervisor }

var _ plugins.DiskSnapshots = variables{}

func (h *Hypervisor) variablesOf(id string) plugins.DiskSpec {
	return plugins.DiskSpec{Name: "firmware", Source: plugins.Source{Kind: sourceVariables, Path: h.guestDir(id)}}
}

func keptVariables(snapshot string) string { return variablesPrefix + snapshot + variablesSuffix }

// SnapshotNames implements plugins.DiskSnapshots. A guest without variables has none.
func (variables) SnapshotNames(_ context.Context, disk plugins.DiskSpec) ([]string, error) {
	entries, err := os.ReadDir(disk.Source.Path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("its UEFI variables: %w", err)
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutPrefix(e.Name(), variablesPrefix); ok && strings.HasSuffix(name, variablesSuffix) {
			names = append(names, strings.TrimSuffix(name, variablesSuffix))
		}
	}
	return names, nil
}

// TakeDisk implements plugins.DiskSnapshots. That there are no variables is kept as
// an empty file.
func (v variables) TakeDisk(_ context.Context, disk plugins.DiskSpec, name string) error {
	if uuid.Validate(name) != nil { // the state before a revert; snapVariables decides for a snapshot
		if _, err := v.h.keepTPM(disk, name); err != nil {
			return err
		}
	}
	return inVariables(disk, func(dir *os.Root) error {
		raw, err := readVariables(dir, nvramFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return plugins.ReplaceFile(dir, keptVariables(name), raw)
	})
}

// ApplyDisk implements plugins.DiskSnapshots. What was not kept leaves them as they are.
func (v variables) ApplyDisk(_ context.Context, disk plugins.DiskSpec, name string) error {
	if err := v.h.applyTPM(disk, name); err != nil {
		return err
	}
	return inVariables(disk, func(dir *os.Root) error {
		raw, err := readVariables(dir, keptVariables(name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		case len(raw) == 0:
			return removeFile(dir, nvramFile)
		}
		return plugins.ReplaceFile(dir, nvramFile, raw)
	})
}

// DropDisk implements plugins.DiskSnapshots.
func (variables) DropDisk(_ context.Context, disk plugins.DiskSpec, name string) error {
	return inVariables(disk, func(dir *os.Root) error {
		if err := removeFile(dir, keptTPM(name)); err != nil {
			return err
		}
		return removeFile(dir, keptVariables(name))
	})
}

// inVariables works in the directory of a guest; without one there is nothing to do.
func inVariables(disk plugins.DiskSpec, do func(dir *os.Root) error) error {
	dir, err := os.OpenRoot(disk.Source.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = errors.Join(do(dir), dir.Close())
	}
	if err != nil {
		return fmt.Errorf("its UEFI variables: %w", err)
	}
	return nil
}

func readVariables(dir *os.Root, name string) ([]byte, error) {
	f, err := dir.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	raw, err := io.ReadAll(io.LimitReader(f, variablesMax+1))
	if err == nil && len(raw) > variablesMax {
		err = api.Errorf(api.CodeLimit, "%s has more than %s", name, api.FormatSize(variablesMax))
	}
	return raw, err
}

func removeFile(dir *os.Root, name string) error {
	if err := dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return plugins.SyncFolder(dir)
}

// snapVariables keeps the variables of a guest's firmware and its TPM state for a snapshot. A guest
// without any, and one whose snapshot has them, is no error.
func (h *Hypervisor) snapVariables(ctx context.Context, spec plugins.SnapshotSpec) error {
	disk := h.variablesOf(spec.DomainID)
	names, err := h.disks.SnapshotNames(ctx, disk)
	if err != nil || slices.Contains(names, spec.ID) {
		return err
	}
	hasTPM := false
	if spec.TPM {
		if hasTPM, err = h.keepTPM(disk, spec.ID); err != nil {
			return err
		}
	}
	if _, err := os.Stat(filepath.Join(disk.Source.Path, nvramFile)); errors.Is(err, fs.ErrNotExist) && !hasTPM {
		return nil
	}
	return h.disks.TakeDisk(ctx, disk, spec.ID)
}

// revertible is what a revert to the snapshot puts back: its disks, and the
// variables of the firmware if it has any. It leaves them as they are if it was taken
// elsewhere, or of a guest without.
func (h *Hypervisor) revertible(ctx context.Context, spec plugins.SnapshotSpec) ([]plugins.DiskSpec, error) {
	own := h.variablesOf(spec.DomainID)
	names, err := h.disks.SnapshotNames(ctx, own)
	if err != nil {
		return nil, err
	}
	all := append(slices.Clone(spec.Disks), own)
	kept := slices.Contains(names, spec.ID)
	begun := slices.ContainsFunc(names, func(name string) bool { return uuid.Validate(name) != nil })
	if kept != begun { // an interrupted revert may have been to a snapshot of the other kind
		if err := plugins.SettleRevert(ctx, h.disks, all); err != nil {
			return nil, err
		}
	}
	if !kept {
		return spec.Disks, nil
	}
	return all, nil
}
