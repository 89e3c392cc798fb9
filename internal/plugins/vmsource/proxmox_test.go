package vmsource_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/plugins/vmsource"
)

func TestProxmoxKeepsMACFirmwareAndBootOrder(t *testing.T) {
	guestWritten := "QFI\xfb" + strings.Repeat("\x00", 2<<20-4)
	s, err := open(t, vmsource.Options{}, "100.conf", sample(t, "100.conf"), "vm-100-disk-0", guestWritten)
	expect(t, s, err, api.VM{Meta: api.Meta{Name: "shop-example-com", Labels: map[string]string{"prod": "true", "web": "true"}},
		Description: "Web shop: front end\nsecond line", CPUs: 4, CPUTopology: api.CPUTopology{Sockets: 2, Cores: 2, Threads: 1},
		MemoryBytes: 256 << 20, Firmware: "uefi", SecureBoot: "off",
		Disks:  []api.Disk{{Name: "scsi0", Bus: "scsi", SizeBytes: 2 << 20, BootOrder: 1}},
		CDROMs: []api.CDROM{{Name: "ide2", BootOrder: 2}}, NICs: []api.NIC{{MAC: "bc:24:11:0a:0b:0c", Model: "virtio", BootOrder: 3}}},
		"dropped hostpci0", "dropped disk scsi1", "dropped cipassword", "dropped NIC net0 options firewall", "pending changes before")
	if s.Files["scsi0"].Format != api.FormatRaw || s.Networks[0].String() != "vmbr0.20" || strings.Contains(fmt.Sprint(s.Findings), "canary") {
		t.Errorf("%+v", s)
	}
}

func TestOldProxmoxWindowsKeepsItsBIOSAndDevices(t *testing.T) {
	conf := "boot: dc\nbootdisk: ide1\nostype: win7\nide0: a:vm-7-disk-0\nide1: a:7/vm-7-disk-1.raw\nide2: none,media=cdrom\nscsi0: a:vm-7-x\n"
	s, err := open(t, vmsource.Options{Disks: map[string]string{"ide0": "none"}}, "7.conf", conf, "vm-7-disk-1.raw", "x", "vm-7-x.img", "x")
	expect(t, s, err, api.VM{Meta: api.Meta{Name: "vm-7"}, CPUs: 1, MemoryBytes: 512 << 20, Firmware: "bios", OS: "windows", Machine: "i440fx",
		Disks: []api.Disk{{Name: "scsi0", Bus: "sata", SizeBytes: 1 << 20, Discard: "ignore"},
			{Name: "ide1", Bus: "ide", SizeBytes: 1 << 20, Discard: "ignore", BootOrder: 2}},
		CDROMs: []api.CDROM{{Name: "ide2", Bus: "ide", BootOrder: 1}}}, "lsi becomes sata", "dropped disk ide0")
}
