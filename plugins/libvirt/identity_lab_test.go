//go:build lab

package libvirt_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
)

func TestAGuestSeesTheHardwareThatItWasImportedWith(t *testing.T) {
	lab.Require(t)
	guest := lab.UdevGuestFor(t)
	for _, c := range []struct{ name, machine, firmware, version, scsi, driver, started, nics string }{
		{"i440fx", api.MachineI440FX, "bios", "5.1", api.SCSILSI, "sym53c8xx", "pc-i440fx-5.1", "ens18 ens19 ens20"},
		{"q35", api.MachineQ35, "bios", "6.7", api.SCSIPVSCSI, "vmw_pvscsi", "pc-q35-6.2", "enp6s18 enp6s19 enp6s20"},
		{"uefi", api.MachineQ35, "uefi", "", api.SCSIMegaSAS, "megaraid_sas", "pc-q35-", "enp6s18 enp6s19 enp6s20"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMachine(t)
			h := m.opened(t)
			_ = makeBridge(t, m, "dvbr0")
			m.guest = guest
			spec := m.importedSpec(t)
			spec.Machine, spec.Firmware, spec.MachineVersion, spec.SCSIController = c.machine, c.firmware, c.version, c.scsi
			if err := h.Start(t.Context(), spec); err != nil {
				t.Fatal(err)
			}
			m.awaitLog(t, spec.ID, "GUEST-READY")
			if !strings.Contains(m.liveXML(t, spec.ID), "machine='"+c.started) {
				t.Errorf("the machine is not %s", c.started)
			}
			spec.NICs[1].LinkDown = false
			spec.NICs = append(spec.NICs, plugins.NICSpec{Bridge: "dvbr0", MAC: "52:54:00:00:00:20", PCISlot: 20})
			spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: "late", Source: m.source(t, "late"), Serial: "late", Cache: "writeback"})
			if d := given(t, h, &spec); len(d.Pending)+len(d.Drift) > 0 {
				t.Errorf("pending %q, drift %q", d.Pending, d.Drift)
			}
			for command, want := range map[string]string{
				"ls /sys/class/net": c.nics,
				"ls /dev/disk/by-id": "ata-QEMU_HARDDISK_QM00005 .*scsi-0QEMU_QEMU_HARDDISK_drive-scsi0 .*virtio-data virtio-late " +
					"wwn-0x5000c500a1b2c3d4",
				"ls /sys/bus/pci/devices/*:05.0/driver/module/drivers":  c.driver,
				"cd /sys/class/dmi/id; cat product_uuid product_serial": spec.SMBIOS.UUID + " a,b <c>",
				"mount -r /dev/sr0 /mnt; cat /mnt/ovf-env.xml":          `<Property oe:key="vami.ip0" oe:value="a&amp;b"/>`,
			} {
				ask(t, h, spec.ID, "sleep 1; echo $("+command+")", regexp.MustCompile(want))
			}
			spec.NICs[0].PCISlot = 21
			spec.SMBIOS.UUID = ""
			spec.NICs = spec.NICs[:2]
			if d := given(t, h, &spec); !regexp.MustCompile(`pci_slot.*smbios`).MatchString(strings.Join(d.Pending, " ")) {
				t.Errorf("pending %q", d.Pending)
			}
			ask(t, h, spec.ID, "sleep 1; echo interfaces-$(ls /sys/class/net | wc -l)", regexp.MustCompile("interfaces-3"))
		})
	}
}

func (m *machine) importedSpec(t *testing.T) plugins.DomainSpec {
	spec := m.spec(t)
	spec.MemoryBytes = 320 * api.MiB
	spec.Graphics, spec.Video = api.GraphicsVNC, api.VideoVGA
	spec.SMBIOS = api.SMBIOS{UUID: "8f2c1e0a-5b7d-4c39-9a61-0d3e7b5f2a14", Serial: "a,b <c>"}
	spec.OVFProperties = []api.OVFProperty{{Key: "vami.ip0", Value: "a&b"}}
	spec.NICs = []plugins.NICSpec{{Bridge: "dvbr0", MAC: "52:54:00:00:00:18", PCISlot: 18},
		{Bridge: "dvbr0", MAC: "52:54:00:00:00:19", PCISlot: 19, Model: api.NICE1000, LinkDown: true}}
	spec.Disks = []plugins.DiskSpec{{Name: "virtio0", Serial: "data"}, {Name: "scsi0", Bus: "scsi", Serial: "drive-scsi0"},
		{Name: "scsi1", Bus: "scsi", WWN: "0x5000c500a1b2c3d4"}, {Name: "sata0", Bus: "sata", Serial: "QM00005"}}
	for i := range spec.Disks {
		spec.Disks[i].Source = m.source(t, spec.Disks[i].Name)
		spec.Disks[i].Cache = "writeback"
	}
	return spec
}

func TestFirmwareBootsFromDisksOnTheFixedBuses(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.opened(t)
	_ = makeBridge(t, m, "dvbr0")
	spec := m.importedSpec(t)
	spec.Boot = nil
	spec.NICs[1].PCISlot = 63
	for i := range 12 { // enough for a second LSI controller and the third PCI bus
		name := fmt.Sprint("more", i)
		bus := []string{"virtio", "scsi"}[i%2]
		spec.Disks = append(spec.Disks, plugins.DiskSpec{Name: name, Source: m.source(t, name), Bus: bus, Cache: "writeback"})
	}
	root := &spec.Disks[2]
	root.BootOrder = 1
	root.Source.Path = m.talkingDisk(t, "root")
	for _, spec.Machine = range []string{api.MachineI440FX, api.MachineQ35} {
		for _, spec.SCSIController = range []string{api.SCSILSI, api.SCSIPVSCSI, api.SCSIMegaSAS, api.SCSIVirtio} {
			t.Log(spec.Machine, spec.SCSIController)
			m.bootsTo(t, h, spec, "booted root")
		}
	}
	spec.Firmware = "uefi"
	spec.SecureBoot = true
	root.Source = m.efiDisk(t, signedShim)
	m.bootsTo(t, h, spec, "lockdown=[y]")
}
