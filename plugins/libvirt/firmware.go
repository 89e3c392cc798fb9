package libvirt

import (
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
)

// defaultFirmwareDir is where Debian's package ovmf puts UEFI.
const defaultFirmwareDir = "/usr/share/OVMF"

// firmware is a UEFI build: code that guests share and the variables that each
// gets a copy of.
type firmware struct{ code, vars string }

// findFirmware looks for UEFI without secure boot, the 4 MiB build first. With the name
// of a file of code it looks for that build alone: those of another size cannot go on
// with a guest's variables, or with a guest that runs.
func findFirmware(dir, code string) (*firmware, error) {
	for _, pair := range [][2]string{{"OVMF_CODE_4M.fd", "OVMF_VARS_4M.fd"}, {"OVMF_CODE.fd", "OVMF_VARS.fd"}, {secureCode, secureVars}} {
		if code != pair[0] && (code != "" || pair[0] == secureCode) {
			continue
		}
		f := firmware{code: filepath.Join(dir, pair[0]), vars: filepath.Join(dir, pair[1])}
		_, codeErr := os.Stat(f.code)
		if _, varsErr := os.Stat(f.vars); codeErr == nil && varsErr == nil {
			return &f, nil
		}
	}
	if code != "" {
		return nil, api.Errorf(api.CodeConflict, "this node does not have %s, which the VM is running with", code).
			Do("install the same version of the Debian package ovmf on all nodes")
	}
	return nil, api.Errorf(api.CodeUnavailable, "this node has no UEFI firmware for VMs").
		Do("install the Debian package ovmf, or use firmware = \"bios\"")
}

// setFirmware makes the guest go on with this machine's UEFI, of the build that it
// runs with. The variables come along in its memory.
func (h here) setFirmware(d *element) error {
	loader, variables := d.child("os", "loader"), d.child("os", "nvram")
	if loader == nil && variables == nil || h.virtType == AccelXen {
		return nil
	}
	if loader == nil || variables == nil {
		return api.Errorf(api.CodeConflict, "its UEFI definition is incomplete").On(api.KindVM, h.in.Name)
	}
	f, err := findFirmware(h.firmwareDir, filepath.Base(loader.Text))
	if err != nil {
		return err
	}
	loader.Text = f.code
	variables.Text, variables.Children = filepath.Join(h.dir, nvramFile), nil
	if template := variables.attr("template"); template != nil {
		*template = f.vars
	}
	return nil
}

// hasOurFirmware reports whether a guest has BIOS, or UEFI of this machine with variables
// of its own.
func (h *Hypervisor) hasOurFirmware(d *element, id string) bool {
	loader, variables := d.child("os", "loader"), d.child("os", "nvram")
	if loader == nil || variables == nil {
		return loader == variables
	}
	f, err := findFirmware(h.config.FirmwareDir, filepath.Base(loader.Text))
	template := variables.attr("template")
	return err == nil && loader.Text == f.code && (template == nil || *template == f.vars) && variables.Text == filepath.Join(h.guestDir(id), nvramFile)
}
