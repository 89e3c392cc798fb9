package libvirt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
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

// platformKey returns the variable PK of an OVMF variable store, or nil. Without one, Secure Boot is not enforced.
// The layout is that of edk2's VariableFormat.h: a volume header, a store header, and authenticated variables.
func platformKey(store []byte) []byte {
	const (
		volumeLengthAt, storeHeaderBytes             = 48, 28
		stateAt, nameSizeAt, dataSizeAt, guidAt      = 2, 36, 40, 44
		headerBytes, added, beingReplaced, startMark = 60, 0x3f, 0x3e, 0x55aa

		guidAndName = "\x61\xdf\xe4\x8b\xca\x93\xd2\x11\xaa\x0d\x00\xe0\x98\x03\x2b\x8c" + "P\x00K\x00\x00\x00" // EFI_GLOBAL_VARIABLE
	)
	if len(store) < volumeLengthAt+2 {
		return nil
	}
	le := binary.LittleEndian
	var key []byte
	for at := int64(le.Uint16(store[volumeLengthAt:])) + storeHeaderBytes; at+headerBytes <= int64(len(store)); {
		v := store[at:]
		data := headerBytes + int64(le.Uint32(v[nameSizeAt:]))
		end := data + int64(le.Uint32(v[dataSizeAt:]))
		if le.Uint16(v) != startMark || end > int64(len(v)) {
			break
		}
		if (v[stateAt] == added || v[stateAt] == beingReplaced) && string(v[guidAt:data]) == guidAndName {
			key = v[data:end]
		}
		at += roundUp(end, 4)
	}
	return key
}

// platformKeyOf reads the platform key from a file of variables.
func platformKeyOf(path string) ([]byte, error) {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	store, err := readVariables(dir, filepath.Base(path))
	return platformKey(store), err
}

// isStockKey reports whether a platform key came with the package ovmf, in this version or another.
func (h *Hypervisor) isStockKey(key []byte) bool {
	stock, _ := platformKeyOf(filepath.Join(h.config.FirmwareDir, secureVars)) // it may not be installed
	return len(key) > 0 && (bytes.Equal(key, stock) || bytes.Contains(key, []byte("Debian UEFI Secure Boot (PK/KEK key)")))
}

// switchVariables makes the variables of a stopped guest match its Secure Boot setting, since they decide whether it is
// enforced. Variables of the other setting are set aside, and return with that setting; libvirt creates missing ones from the
// template. Keys that the guest enrolled itself stay with either setting.
func (h *Hypervisor) switchVariables(spec plugins.DomainSpec) error {
	if spec.Firmware != "uefi" || spec.KeepKeys {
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
