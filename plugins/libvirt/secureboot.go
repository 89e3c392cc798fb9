package libvirt

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/uefivars"
	"github.com/debvisor/debvisor/plugins"
)

// The OVMF build that needs SMM, and its variables with Debian's and Microsoft's keys.
const (
	secureCode = "OVMF_CODE_4M.ms.fd"
	secureVars = "OVMF_VARS_4M.ms.fd"
)

// HasSecureBoot reports whether this host has the firmware for VMs with Secure Boot.
func HasSecureBoot() bool {
	_, err := firmwareFor(defaultFirmwareDir, true)
	return err == nil
}

// firmwareFor finds the UEFI build that a guest starts with.
func firmwareFor(dir string, secureBoot bool) (*firmware, error) {
	if !secureBoot {
		return findFirmware(dir, "")
	}
	f, err := findFirmware(dir, secureCode)
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "this node has no Secure Boot firmware for VMs").
			Do(`install the Debian package ovmf, or use secure_boot = "off"`)
	}
	return f, nil
}

// platformKeyOf reads the platform key from a file of variables.
func platformKeyOf(path string) ([]byte, error) {
	file, err := readVariablesAt(path)
	return uefivars.PlatformKey(file), err
}

func readVariablesAt(path string) ([]byte, error) {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	return readVariables(dir, filepath.Base(path))
}

// isStockKey reports whether a platform key came with the package ovmf, in this version or another.
func (h *Hypervisor) isStockKey(key []byte) bool {
	stock, _ := platformKeyOf(filepath.Join(h.config.FirmwareDir, secureVars)) // it may not be installed
	return len(key) > 0 && (bytes.Equal(key, stock) || bytes.Contains(key, []byte("Debian UEFI Secure Boot (PK/KEK key)")))
}

// switchVariables gives a stopped guest the variables that it is to start with.
func (h *Hypervisor) switchVariables(spec plugins.DomainSpec) error {
	if spec.Firmware != "uefi" {
		return nil
	}
	if err := h.matchSecureBoot(spec); err != nil {
		return err
	}
	return h.enrollCertificates(spec)
}

// matchSecureBoot makes the variables match the Secure Boot setting, since they decide whether it is enforced. Variables of the
// other setting are set aside, and return with that setting. Keys that the guest enrolled itself stay with either setting.
func (h *Hypervisor) matchSecureBoot(spec plugins.DomainSpec) error {
	if spec.KeepKeys {
		return nil
	}
	dir := h.guestDir(spec.ID)
	current := filepath.Join(dir, nvramFile)
	aside := map[bool]string{false: current + ".secure-boot-off", true: current + ".secure-boot-on"}
	key, err := platformKeyOf(current)
	if errors.Is(err, fs.ErrNotExist) || err == nil && (spec.SecureBoot && len(key) > 0 || !spec.SecureBoot && !h.isStockKey(key)) {
		return nil
	}
	if err == nil {
		err = os.Rename(current, aside[!spec.SecureBoot])
	}
	if err == nil {
		if err = os.Rename(aside[spec.SecureBoot], current); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		return fmt.Errorf("switch the UEFI variables for secure_boot: %w", err)
	}
	h.config.Logger.Info("UEFI variables switched", "id", spec.ID, "secure_boot", spec.SecureBoot, "former", aside[!spec.SecureBoot])
	return syncFolders(dir)
}

// secureBoot sets secure_boot as the domain's variables enforce it, which the definition does not tell.
func (k *foreignLook) secureBoot(variables string) {
	vm := &k.g.VM
	key, err := platformKeyOf(variables)
	switch {
	case err != nil:
		_ = k.refuse("os.nvram", "cannot be read: %v", err)
	case vm.SecureBoot == api.On && len(key) == 0:
		vm.SecureBoot = api.Off
		k.note("os.loader: changes to the build without SMM, because no Secure Boot keys are enrolled")
	case vm.SecureBoot != api.On && k.h.isStockKey(key):
		vm.SecureBoot = api.On
		k.note("os.loader: changes to the build with SMM, because Secure Boot keys are enrolled")
	}
	if vm.OS == api.OSWindows && vm.SecureBoot == api.On && !vm.TPM {
		vm.TPM = true
		k.note("tpm: will be added, as for every Windows VM with Secure Boot")
	}
}

func (k *foreignLook) note(text string) {
	if len(k.g.Changes) < api.AdoptionChangesMax {
		k.g.Changes = append(k.g.Changes, text)
	}
}
