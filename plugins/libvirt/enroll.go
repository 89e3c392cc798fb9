package libvirt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/uefivars"
	"github.com/debvisor/debvisor/plugins"
)

// enrollRequestFile, in a guest's directory, is the administrator's request to add the 2023 certificates to existing variables.
// That changes what the TPM measures, so BitLocker may ask for its recovery key.
const enrollRequestFile = "enroll-2023"

// enrollCertificates gives the variables of a stopped guest Microsoft's 2023 certificates, if they are new or on request.
func (h *Hypervisor) enrollCertificates(spec plugins.DomainSpec) error {
	return inVariables(h.variablesOf(spec.ID), func(dir *os.Root) error {
		_, err := dir.Stat(nvramFile)
		if errors.Is(err, fs.ErrNotExist) {
			return h.createVariables(dir, spec)
		}
		_, err = dir.Stat(enrollRequestFile)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		return h.enrollOnRequest(dir, spec)
	})
}

// createVariables leaves it to libvirt to copy a template that needs, or allows, no change.
func (h *Hypervisor) createVariables(dir *os.Root, spec plugins.DomainSpec) error {
	if !spec.SecureBoot {
		return nil
	}
	file, err := enrolledTemplate(h.config.FirmwareDir)
	if err != nil {
		h.config.Logger.Warn("the VM does not get Microsoft's 2023 certificates", "id", spec.ID, "error", err)
		return nil
	}
	return plugins.ReplaceFile(dir, nvramFile, file)
}

func (h *Hypervisor) enrollOnRequest(dir *os.Root, spec plugins.DomainSpec) error {
	old, err := readVariables(dir, nvramFile)
	if err != nil {
		return err
	}
	if uefivars.Lacks2023(old) {
		file, err := uefivars.Enroll2023(old)
		if err != nil {
			return api.Errorf(api.CodeConflict, "cannot enroll Microsoft's 2023 certificates: %v", err).
				Do("to start without them, delete %s", filepath.Join(dir.Name(), enrollRequestFile))
		}
		if err := plugins.ReplaceFile(dir, nvramFile, file); err != nil {
			return err
		}
		h.config.Logger.Info("enrolled Microsoft's 2023 certificates, as requested", "id", spec.ID)
	}
	return removeFile(dir, enrollRequestFile)
}

func enrolledTemplate(firmwareDir string) ([]byte, error) {
	path := filepath.Join(firmwareDir, secureVars)
	template, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	file, err := uefivars.Enroll2023(template)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return file, nil
}

// CheckSecureBootCertificates returns the IDs of the guests below stateDir that enforce Secure Boot without Microsoft's 2023
// certificates. It fails if new guests would not get them, or if variables cannot be read.
func CheckSecureBootCertificates(stateDir string) (outdated []string, err error) {
	if _, err := enrolledTemplate(defaultFirmwareDir); err != nil {
		return nil, fmt.Errorf("new VMs do not get Microsoft's 2023 certificates: %w", err)
	}
	entries, err := os.ReadDir(stateDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		if !entry.IsDir() {
			continue
		}
		file, err := readVariablesAt(filepath.Join(stateDir, entry.Name(), nvramFile))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if uefivars.Lacks2023(file) {
			outdated = append(outdated, entry.Name())
		}
	}
	return outdated, nil
}
