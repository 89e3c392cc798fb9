//go:build lab

package libvirt_test

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// shim2023 writes Debian's shim with only its signature under Microsoft UEFI CA 2023. Signatures end a PE file, and are not hashed.
func shim2023(t *testing.T) string {
	t.Helper()
	const headerAt, tableSizeAt = 0x3c, 24 + 148 // the second is relative to the PE header
	raw, err := os.ReadFile(signedShim)
	if err != nil {
		t.Skip("requires shim-signed")
	}
	file, err := pe.NewFile(bytes.NewReader(raw))
	if err != nil {
		t.Fatal(err)
	}
	le := binary.LittleEndian
	table := file.OptionalHeader.(*pe.OptionalHeader64).DataDirectory[pe.IMAGE_DIRECTORY_ENTRY_SECURITY].VirtualAddress
	for rest := raw[table:]; len(rest) > 0; {
		signature := rest[:(le.Uint32(rest)+7)&^7]
		rest = rest[len(signature):]
		if !bytes.Contains(signature, []byte("Microsoft UEFI CA 2023")) {
			continue
		}
		le.PutUint32(raw[le.Uint32(raw[headerAt:])+tableSizeAt:], uint32(len(signature)))
		path := filepath.Join(t.TempDir(), "shim.efi")
		if err := os.WriteFile(path, slices.Concat(raw[:table], signature), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	t.Skip("requires a shim-signed with Microsoft's 2023 signature")
	return ""
}

func TestALoaderSignedOnlyIn2023BootsWithNewOrEnrolledVariables(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.spec(t)
	spec.Boot = nil
	spec.Firmware = "uefi"
	spec.SecureBoot = true
	spec.MemoryBytes = 256 * api.MiB
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: m.efiDisk(t, shim2023(t)), Cache: "writeback"}}
	boots := func(text string, outdated ...string) {
		t.Helper()
		m.bootsTo(t, h, spec, text)
		if got, err := libvirt.CheckSecureBootCertificates(m.config.StateDir); err != nil || !slices.Equal(got, outdated) {
			t.Errorf("outdated VMs: %q, %v; want %q", got, err, outdated)
		}
	}
	write := func(name string, content []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(m.config.StateDir, spec.ID, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	boots("lockdown=[y]")

	stock, err := os.ReadFile("/usr/share/OVMF/OVMF_VARS_4M.ms.fd")
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(stock, []byte("Microsoft UEFI CA 2023")) {
		t.Skip("the rest requires an ovmf package without the 2023 certificates")
	}
	write("nvram.fd", stock) // as earlier releases created it
	boots("Access Denied", spec.ID)
	write("enroll-2023", nil)
	boots("lockdown=[y]")
}
