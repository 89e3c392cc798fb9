//go:build lab

package libvirt_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const (
	signedShim   = "/usr/lib/shim/shimx64.efi.signed"
	signedGRUB   = "/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed"
	unsignedGRUB = "/usr/lib/grub/x86_64-efi/monolithic/grubx64.efi"
)

// efiDisk writes a FAT image that boots the loader. GRUB then prints whether it is locked down by Secure Boot.
func (m *machine) efiDisk(t *testing.T, loader string) plugins.Source {
	t.Helper()
	requireUEFI(t)
	if _, err := os.Stat(signedShim); err != nil && os.Getenv(lab.RequireEnv) != "1" {
		t.Skip("this test requires shim-signed and grub-efi-amd64-signed")
	}
	path := filepath.Join(filepath.Dir(m.config.StateDir), "images", uuid.NewString())
	config := path + ".cfg"
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755),
		os.WriteFile(config, []byte("echo \"lockdown=[$lockdown]\"\nsleep 3600\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"mkfs.vfat", "-C", path, "16384"}, {"mmd", "-i", path, "::EFI", "::EFI/BOOT", "::EFI/debian"},
		{"mcopy", "-i", path, loader, "::EFI/BOOT/BOOTX64.EFI"}, {"mcopy", "-i", path, signedGRUB, "::EFI/BOOT/grubx64.efi"},
		{"mcopy", "-i", path, config, "::EFI/debian/grub.cfg"},
	} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%q: %v: %s", args, err, out)
		}
	}
	return plugins.Source{Path: path, Format: api.FormatRaw}
}

// bootsTo starts the guest, waits for the text on its serial port, and stops it.
func (m *machine) bootsTo(t *testing.T, h *libvirt.Hypervisor, spec plugins.DomainSpec, text string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(filepath.Join(m.config.StateDir, spec.ID, "console.log")), h.Start(t.Context(), spec)); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, spec.ID, text)
	if d := oneDomain(t, h); len(d.Drift)+len(d.Pending) > 0 {
		t.Errorf("drift %q, pending %q", d.Drift, d.Pending)
	}
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
}

func TestSecureBootRunsOnlySignedLoadersAndCanBeSwitched(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	signed, unsigned := m.efiDisk(t, signedShim), m.efiDisk(t, unsignedGRUB)
	if p, err := h.Probe(t.Context()); err != nil || !p.Info.SecureBoot {
		t.Fatalf("the node has %+v: %v", p.Info, err)
	}
	spec := m.spec(t)
	spec.Boot, spec.Firmware, spec.MemoryBytes = nil, "uefi", 256*api.MiB
	for _, step := range []struct {
		secure bool
		disk   plugins.Source
		want   string
	}{
		{true, signed, "lockdown=[y]"}, {false, unsigned, "lockdown=[]"}, {true, unsigned, "Access Denied"},
	} {
		spec.SecureBoot, spec.Disks = step.secure, []plugins.DiskSpec{{Name: "root", Source: step.disk, Cache: "writeback"}}
		m.bootsTo(t, h, spec, step.want)
	}
	spec.SecureBoot, spec.KeepKeys = false, true // as a guest that an older release adopted with its keys
	m.bootsTo(t, h, spec, "Access Denied")
}

func TestWindowsHardwareStarts(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	_ = makeBridge(t, m, "dvbr0")
	raw := func(name string) plugins.Source {
		return plugins.Source{Path: m.talkingDisk(t, name), Format: api.FormatRaw}
	}
	spec := m.spec(t)
	spec.Boot, spec.Windows, spec.TPM, spec.Machine, spec.MemoryBytes = nil, true, true, api.MachineI440FX, 256*api.MiB
	spec.Graphics, spec.Video = api.GraphicsVNC, api.VideoVGA
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: raw("ide"), Bus: api.BusIDE, Cache: "writeback"}}
	spec.CDROMs = []plugins.CDROMSpec{{Name: "setup", Source: raw("setup"), Bus: api.BusIDE}, {Name: "drivers", Bus: api.BusIDE}}
	spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:aa:bb:cc", Model: api.NICE1000PCI}}
	m.bootsTo(t, h, spec, "booted ide")

	spec.Machine, spec.Firmware, spec.SecureBoot, spec.NICs[0].Model = "", "uefi", true, api.NICE1000
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: m.efiDisk(t, signedShim), Bus: "sata", Cache: "writeback"}}
	spec.CDROMs[0].Bus, spec.CDROMs[1].Bus = "", ""
	for _, name := range []string{"a", "b", "c", "d"} { // the second CD-ROM drive is on a second controller
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: name, Source: raw(name), Bus: "sata", Cache: "writeback"})
	}
	m.bootsTo(t, h, spec, "lockdown=[y]")

	// Without KVM, libvirt can still check the definition for KVM against its schema, and translate it for QEMU.
	spec.ID, spec.Name, spec.Firmware, spec.SecureBoot, spec.CPU.Model = uuid.NewString(), "kvm", "bios", false, api.CPULevel1
	spec.NICs, spec.TPM = nil, false
	text, err := libvirt.Render(spec, "kvm")
	text = strings.Replace(text, `type="kvm"`, `type="qemu"`, 1)
	c := m.client(t)
	_, invalid := c.DomainDefineXMLFlags(text, golibvirt.DomainDefineValidate)
	argv, failed := c.ConnectDomainXMLToNative("qemu-argv", text, 0)
	for _, want := range []string{"hv-time=on", "hv-spinlocks=0x1fff", "hv-stimer=on", "hv-ipi=on", "base=localtime", "usb-tablet"} {
		if err := errors.Join(err, invalid, failed); err != nil || !strings.Contains(argv, want) {
			t.Fatalf("%v; want %s in %s", err, want, argv)
		}
	}
}

func TestAnAdoptedWindowsDomainKeepsSecureBootAndItsTPM(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	disk, c, spec := m.efiDisk(t, signedShim), m.client(t), m.spec(t)
	dir, variables := filepath.Join(m.config.StateDir, spec.ID), disk.Path+"_VARS.fd"
	domain, err := c.DomainDefineXML(fmt.Sprintf(`<domain type="qemu"><name>win</name><uuid>%s</uuid><memory unit="MiB">256</memory>
<metadata><o:libosinfo xmlns:o="http://libosinfo.org/xmlns/libvirt/domain/1.0"><o:os id="http://microsoft.com/win/11"/></o:libosinfo>
</metadata><os firmware="efi"><type arch="x86_64" machine="q35">hvm</type><nvram>%s</nvram></os><features><acpi/></features>
<clock offset="localtime"/><devices>%s<tpm model="tpm-tis"><backend type="emulator" version="2.0"/></tpm>
<serial type="pty"><log file="%s/console.log"/></serial></devices></domain>`,
		spec.ID, variables, rawDisk("file", fmt.Sprintf("file=%q", disk.Path), "sda", "sata"), dir))
	if err := errors.Join(err, os.MkdirAll(dir, 0o711), c.DomainCreate(domain)); err != nil {
		t.Fatal(err)
	}
	m.awaitLog(t, spec.ID, "lockdown=[y]")
	g, err := h.ForeignGuest(t.Context(), spec.ID)
	if vm := g.VM; err != nil || len(g.Refusals) > 0 || vm.OS != api.OSWindows || vm.SecureBoot != api.On || !vm.TPM {
		t.Fatalf("got %+v, %v, %v", vm, g.Refusals, err)
	}
	spec.Boot, spec.MemoryBytes, spec.Firmware, spec.SecureBoot, spec.Windows, spec.TPM = nil, 256*api.MiB, "uefi", true, true, true
	spec.Disks = []plugins.DiskSpec{{Name: "sda", Source: disk, Bus: "sata", Cache: "writeback"}}
	tpm, err := h.TPMDir()
	marker := filepath.Join(tpm, spec.ID, "tpm2", "marker")
	if err := errors.Join(err, os.WriteFile(marker, []byte("kept"), 0o600), h.Adopt(t.Context(), spec)); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	m.bootsTo(t, h, spec, "lockdown=[y]")
	theirs, errTheirs := os.Stat(variables)
	ours, errOurs := os.Stat(filepath.Join(dir, "nvram.fd"))
	kept, err := os.ReadFile(marker)
	if err := errors.Join(err, errTheirs, errOurs); err != nil || !os.SameFile(theirs, ours) || !bytes.Equal(kept, []byte("kept")) {
		t.Errorf("the VM has other UEFI variables or another TPM: %v", err)
	}
}
