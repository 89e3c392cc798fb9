package libvirt

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// theirs is a guest as virt-install makes it; more goes into its devices.
func theirs(more string) string {
	return `<domain type='kvm' id='7'><name>mail</name><uuid>6f1c6a53-8f0e-4b62-9e52-3f7f3f8a7a10</uuid><title>post</title>
<memory unit='GiB'>4</memory><currentMemory unit='GiB'>2</currentMemory><vcpu placement='static' current='2'>4</vcpu>
<os><type arch='x86_64' machine='pc-q35-9.2'>hvm</type><boot dev='hd'/></os><features><acpi/><apic/><hyperv mode='custom'><relaxed state='on'/></hyperv></features>
<cpu mode='host-passthrough' check='none'><topology sockets='1' dies='1' cores='4' threads='1'/></cpu><clock offset='variable'/>
<devices><emulator>/usr/bin/qemu-system-x86_64</emulator>
<disk type='file' device='disk'><driver name='qemu' type='qcow2' cache='unsafe' io='native'/><source file='/srv/b.qcow2' index='1'/><backingStore/><target dev='vdb' bus='virtio'/><serial>DATA</serial><alias name='virtio-disk1'/></disk>
<disk type='file' device='disk'><driver name='qemu' type='raw'/><source file='/srv/a.raw'/><target dev='vda' bus='virtio'/><boot order='1'/><iotune><total_iops_sec>5</total_iops_sec><read_iops_sec>9</read_iops_sec></iotune></disk>
<controller type='pci' index='0' model='pcie-root'/><interface type='network'><mac address='52:54:00:12:34:56'/><source network='default' portid='x' bridge='virbr0'/><target dev='vnet3'/><model type='virtio'/></interface>
<serial type='pty'><target port='0'/></serial><console type='pty'/><channel type='spicevmc'/><tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
<graphics type='spice' port='5900'/><video><model type='qxl'/></video><memballoon model='virtio'/>` + more + `</devices><seclabel type='dynamic'/></domain>`
}

func TestADomainOfOthersIsReadAsAVM(t *testing.T) {
	t.Parallel()
	g, err := readForeign(theirs(""), "x86_64", "kvm")
	if err != nil || len(g.Refusals) > 0 {
		t.Fatalf("%v: %v", err, g.Refusals)
	}
	vm := g.VM
	vm.Name, vm.Tenant = "mail", "default"
	for i := range vm.Disks {
		vm.Disks[i].Volume = vm.Disks[i].Name
	}
	vm.NICs[0].Network = "lan"
	if err := vm.Validate(); err != nil {
		t.Errorf("it is no VM: %v", err)
	}
	if vm.CPUs != 2 || vm.CPUsMax != 4 || vm.MemoryBytes != 2*api.GiB || vm.MemoryMax != 4*api.GiB || vm.Machine != api.MachineQ35 || vm.CPUModel != api.CPUHost ||
		vm.CPUTopology.Cores != 4 || !vm.TPM || vm.RNG != api.Off || vm.Graphics != api.GraphicsVNC || vm.Video != api.VideoVGA {
		t.Errorf("it is %+v", vm)
	}
	a, b := vm.Disks[0], vm.Disks[1]
	if a.Name != "vda" || a.BootOrder != 1 || a.ReadIOPSMax != 9 || a.Cache != "writeback" || a.Discard != "ignore" || g.Files[0].Path != "/srv/a.raw" || g.Files[0].Format != api.FormatRaw ||
		b.Name != "vdb" || b.Serial != "DATA" || b.Cache != "none" || g.Files[1].Format != api.FormatQCOW2 {
		t.Errorf("its disks are %+v of %+v", vm.Disks, g.Files)
	}
	if !slices.Equal(g.Bridges, []string{"virbr0"}) || vm.NICs[0].MAC != "52:54:00:12:34:56" || vm.NICs[0].Model != api.NICVirtio {
		t.Errorf("its interfaces are %+v on %q", vm.NICs, g.Bridges)
	}
	for _, part := range []string{"clock", "hyperv", "unsafe", "io=native", "total_iops_sec", "spice", "qxl", "spicevmc"} {
		if !slices.ContainsFunc(g.Changes, func(s string) bool { return strings.Contains(s, part) }) {
			t.Errorf("%s is not among the changes: %q", part, g.Changes)
		}
	}
}

func TestWhatAVMCannotSayIsRefusedByName(t *testing.T) {
	t.Parallel()
	disk := func(inside string) string {
		return `<disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='/srv/c'/><target dev='vdc' bus='virtio'/>` + inside + `</disk>`
	}
	for what, more := range map[string]string{
		"devices.hostdev":                   `<hostdev mode='subsystem' type='pci'/>`,
		"devices.filesystem":                `<filesystem type='mount'/>`,
		"devices.vsock":                     `<vsock model='virtio'/>`,
		"devices.disk vdc: has a backing":   disk(`<backingStore type='file'><format type='qcow2'/><source file='/srv/base'/></backingStore>`),
		"devices.disk vdc.shareable":        disk(`<shareable/>`),
		"devices.disk vdc.transient":        disk(`<transient/>`),
		"devices.disk vdc.mirror":           disk(`<mirror type='file'/>`),
		"devices.disk vdc.encryption":       disk(`<encryption format='luks'/>`),
		"devices.disk vdd":                  `<disk type='block' device='disk'><driver name='qemu' type='raw'/><source dev='/dev/sdb'/><target dev='vdd' bus='virtio'/></disk>`,
		"devices.disk vdc.source.slices":    `<disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='/srv/c'><slices/></source><target dev='vdc' bus='virtio'/></disk>`,
		"devices.disk hda":                  `<disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='/srv/c'/><target dev='hda' bus='ide'/></disk>`,
		"devices.disk vdc.driver":           `<disk type='file' device='disk'><driver name='qemu' type='vmdk'/><source file='/srv/c'/><target dev='vdc' bus='virtio'/></disk>`,
		"devices.interface eth1.filterref":  `<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='virtio'/><filterref filter='clean'/></interface>`,
		"devices.interface eth1: is of typ": `<interface type='direct'><mac address='52:54:00:00:00:01'/><source dev='eth0'/><model type='virtio'/></interface>`,
		"devices.interface eth1.model":      `<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='pcnet'/></interface>`,
		"devices.controller":                `<controller type='nvme' index='0'/>`,
	} {
		g, err := readForeign(theirs(more), "x86_64", "kvm")
		if err != nil || !slices.ContainsFunc(g.Refusals, func(e *api.Error) bool { return strings.HasPrefix(e.Error(), what) }) {
			t.Errorf("%s is not refused: %v, %v", what, g.Refusals, err)
		}
	}
	outside := strings.Replace(theirs(""), "<seclabel", "<launchSecurity type='sev'/><memoryBacking><hugepages/></memoryBacking><sysinfo type='smbios'/><seclabel", 1)
	g, err := readForeign(outside, "aarch64", "qemu")
	if text := fmt.Sprint(g.Refusals); err != nil || !strings.Contains(text, "launchSecurity") || !strings.Contains(text, "memoryBacking") || !strings.Contains(text, "sysinfo") ||
		!strings.Contains(text, "aarch64") || !strings.Contains(text, `type: is "kvm"`) {
		t.Errorf("refused is %v: %v", g.Refusals, err)
	}
}

func FuzzDomainOfOthers(f *testing.F) {
	f.Add(theirs(""))
	f.Add(theirs("<disk/><interface/><tpm/>"))
	f.Add("<domain><devices><disk><iotune/></disk><disk device='cdrom'/></devices></domain>")
	f.Fuzz(func(t *testing.T, text string) {
		g, err := readForeign(text, "x86_64", "kvm")
		if err != nil {
			return
		}
		if len(g.Files) != len(g.VM.Disks) || len(g.Bridges) != len(g.VM.NICs) || len(g.Changes) > api.AdoptionChangesMax {
			t.Errorf("%q became %+v", text, g)
		}
		for _, e := range g.Refusals {
			if strings.ContainsRune(e.Message, 0x1b) {
				t.Errorf("an escape gets through: %q", e.Message)
			}
		}
	})
}
