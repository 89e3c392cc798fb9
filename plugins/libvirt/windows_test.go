package libvirt

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/uefivars"
	"github.com/debvisor/debvisor/plugins"
)

// windowsDomain is a domain in the style of virt-manager.
func windowsDomain(id, machine, system, features, devices string) string {
	return fmt.Sprintf(`<domain type='kvm'><name>win</name><uuid>6f1c6a53-8f0e-4b62-9e52-3f7f3f8a7a10</uuid>
<metadata><libosinfo:libosinfo xmlns:libosinfo='http://libosinfo.org/xmlns/libvirt/domain/1.0'>
<libosinfo:os id='http://microsoft.com/win/%s'/></libosinfo:libosinfo></metadata>
<memory unit='MiB'>256</memory><currentMemory unit='MiB'>256</currentMemory><vcpu placement='static'>1</vcpu>
<os><type arch='x86_64' machine='%s'>hvm</type>%s<boot dev='hd'/></os>
<features><acpi/><apic/><hyperv mode='custom'><relaxed state='on'/><vapic state='on'/><spinlocks state='on' retries='8191'/>%s
<vmport state='off'/></features><cpu mode='host-passthrough' check='none' migratable='on'/>
<clock offset='localtime'><timer name='rtc' tickpolicy='catchup'/><timer name='pit' tickpolicy='delay'/>
<timer name='hpet' present='no'/><timer name='hypervclock' present='yes'/></clock>
<on_poweroff>destroy</on_poweroff><on_reboot>restart</on_reboot><on_crash>destroy</on_crash>
<pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>
<devices>%s<controller type='usb' index='0' model='qemu-xhci' ports='15'/><controller type='virtio-serial' index='0'/>
<serial type='pty'/><console type='pty'/><channel type='spicevmc'><target type='virtio' name='com.redhat.spice.0'/></channel>
<input type='tablet' bus='usb'/><input type='mouse' bus='ps2'/><input type='keyboard' bus='ps2'/>
<graphics type='spice' autoport='yes'><listen type='address'/><image compression='off'/></graphics>
<sound model='ich9'/><audio id='1' type='spice'/><video><model type='qxl' ram='65536' vram='65536' heads='1' primary='yes'/></video>
<redirdev bus='usb' type='spicevmc'/><redirdev bus='usb' type='spicevmc'/><watchdog model='itco' action='reset'/>
<memballoon model='virtio'/></devices></domain>`, id, machine, system, features, devices)
}

func TestThewindowsDomainsOfVirtManagerAreAccepted(t *testing.T) {
	t.Parallel()
	const secure = `<firmware><feature enabled='yes' name='enrolled-keys'/><feature enabled='yes' name='secure-boot'/></firmware>
<loader readonly='yes' secure='yes' type='pflash' format='raw'>/usr/share/OVMF/OVMF_CODE_4M.ms.fd</loader>
<nvram template='/usr/share/OVMF/OVMF_VARS_4M.ms.fd' format='raw'>/var/lib/libvirt/qemu/nvram/win_VARS.fd</nvram>`
	devices := func(disk, cdrom, bus, nic, tpm string) string {
		if tpm != "" {
			tpm = "<tpm model='" + tpm + "'><backend type='emulator' version='2.0'/></tpm>"
		}
		return bootDisk("disk", disk, bus, "") + bootDisk("cdrom", cdrom, bus, "<readonly/>") + tpm +
			"<interface type='bridge'><mac address='52:54:00:00:00:01'/><source bridge='br0'/><model type='" + nic + "'/></interface>"
	}
	for _, c := range []struct{ domain, want, change string }{
		{windowsDomain("11", "pc-q35-10.0", secure, "<stimer state='on'/><evmcs state='on'/></hyperv><smm state='on'/>",
			devices("sda", "sdb", "sata", "e1000e", "tpm-crb")), "q35 uefi on true sata e1000e", "hyperv.evmcs"},
		{windowsDomain("2k22", "pc-q35-7.2", secure, "</hyperv><smm state='on'/>", devices("sda", "sdb", "sata", "virtio", "tpm-tis")),
			"q35 uefi on true sata virtio", "from tpm-tis to tpm-crb"},
		{windowsDomain("10", "pc-q35-7.2", "", "</hyperv>", devices("sda", "sdb", "sata", "e1000e", "")), "q35 bios off false sata e1000e", ""},
		{strings.Replace(windowsDomain("10", "pc-i440fx-5.2", "", "</hyperv>", devices("hda", "hdb", "ide", "e1000", "tpm-tis")),
			"microsoft.com", "example.com", 1), "i440fx bios off true ide e1000", ""},
	} {
		g, err := readForeign(c.domain, "x86_64", "kvm")
		if err != nil || len(g.Refusals) > 0 {
			t.Fatalf("%s: %v, %v", c.want, g.Refusals, err)
		}
		vm := g.VM
		vm.Name, vm.Tenant, vm.Disks[0].Volume, vm.NICs[0].Network = "win", "default", "root", "lan"
		got := fmt.Sprintf("%s %s %s %t %s %s", vm.Machine, vm.Firmware, vm.SecureBoot, vm.TPM, vm.Disks[0].Bus, vm.NICs[0].Model)
		if got != c.want || vm.OS != api.OSWindows || vm.Video != api.VideoVGA || vm.Validate() != nil {
			t.Errorf("got %s for os %q (%v), want %s", got, vm.OS, vm.Validate(), c.want)
		}
		want := slices.DeleteFunc([]string{"sound", "redirdev", "watchdog", "cdrom", "from spice", "qxl", "spicevmc", c.change},
			func(s string) bool { return s == "" })
		named := func(part string) bool { return strings.Contains(strings.Join(g.Changes, "\n"), part) }
		if len(g.Changes) != len(want) || slices.ContainsFunc(want, func(part string) bool { return !named(part) }) {
			t.Errorf("%s: the changes are %q, want %q", c.want, g.Changes, want)
		}
	}
}

func TestWindowsGetsEnlightenmentsOnlyWithKVM(t *testing.T) {
	t.Parallel()
	spec := plugins.DomainSpec{ID: "6f1c6a53-8f0e-4b62-9e52-3f7f3f8a7a10", Name: "win", CPUs: 1, MemoryBytes: api.GiB, Windows: true}
	for virtType, enlightened := range map[string]bool{"kvm": true, "qemu": false} {
		text, err := Render(spec, virtType)
		got := []bool{strings.Contains(text, `offset="localtime"`), strings.Contains(text, "<stimer"), strings.Contains(text, "hypervclock")}
		if err != nil || !reflect.DeepEqual(got, []bool{true, enlightened, enlightened}) {
			t.Errorf("%s: %v in %s", virtType, err, text)
		}
	}
}

// variableStore has one variable PK in each of the states, whose value is its state.
func variableStore(states ...byte) []byte {
	store := make([]byte, 100)
	store[48] = 72
	for _, state := range states {
		store = append(append(store, 0xaa, 0x55, state), make([]byte, 33)...)
		store = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(store, 6), 1)
		store = append(store, "\x61\xdf\xe4\x8b\xca\x93\xd2\x11\xaa\x0d\x00\xe0\x98\x03\x2b\x8cP\x00K\x00\x00\x00"...)
		store = append(store, state, 0xff)
	}
	return store
}

func TestADeletedPlatformKeyDoesNotCount(t *testing.T) {
	t.Parallel()
	deleted, replaced := uefivars.PlatformKey(variableStore(0x3c)), uefivars.PlatformKey(variableStore(0x3c, 0x3f))
	if deleted != nil || string(replaced) != "?" {
		t.Errorf("got %q and %q", deleted, replaced)
	}
}

func FuzzPlatformKey(f *testing.F) {
	f.Add(variableStore(0x3f))
	f.Add(variableStore(0x3f)[:165])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, store []byte) {
		if key := uefivars.PlatformKey(store); !strings.Contains(string(store), string(key)) {
			t.Errorf("%q is not in the store", key)
		}
	})
}
