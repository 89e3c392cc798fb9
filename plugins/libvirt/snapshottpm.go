package libvirt

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/plugins"
)

// The TPM state of a snapshot is stored in the guest's directory. It is written before the snapshot's UEFI variables, whose file says
// that both are complete.
const keptTPMPrefix = "tpm-"

func keptTPM(snapshot string) string { return keptTPMPrefix + snapshot }

// readTPM returns the TPM state of a snapshot, or else the present one. A guest without either has no content.
func (h *Hypervisor) readTPM(id, snapshot string) (plugins.FirmwareFile, error) {
	if snapshot != "" {
		file, err := readStable(h.guestDir(id), keptTPM(snapshot))
		if err != nil || len(file.Content) > 0 {
			return file, err
		}
	}
	dir, err := h.knownTPMDir()
	if err != nil {
		return plugins.FirmwareFile{}, err
	}
	return readStable(filepath.Join(dir, id), tpmFile)
}

// keepTPM saves the present TPM state for a snapshot, and reports whether there is any. disk is from variablesOf.
func (h *Hypervisor) keepTPM(disk plugins.DiskSpec, snapshot string) (kept bool, _ error) {
	file, err := h.readTPM(filepath.Base(disk.Source.Path), "")
	if err != nil {
		return false, fmt.Errorf("read the TPM state: %w", err)
	}
	if len(file.Content) == 0 {
		return false, nil
	}
	return true, inVariables(disk, func(dir *os.Root) error { return plugins.ReplaceFile(dir, keptTPM(snapshot), file.Content) })
}

// applyTPM replaces the TPM state with that of a snapshot, if it has one.
func (h *Hypervisor) applyTPM(disk plugins.DiskSpec, snapshot string) error {
	file, err := readStable(disk.Source.Path, keptTPM(snapshot))
	if err != nil || len(file.Content) == 0 {
		return err
	}
	spec := plugins.DomainSpec{ID: filepath.Base(disk.Source.Path), TPM: true}
	return h.writeHostState(spec, map[string][]byte{tpmFile: file.Content})
}
