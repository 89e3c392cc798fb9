package cli

import (
	"maps"
	"strings"
	"testing"
	"testing/fstest"
)

func TestDoctorFindsEachFaultOfADom0(t *testing.T) {
	type files = map[string]string // an empty file is absent
	const (
		commandLine = "command-line"
		driver      = "driver"
		xendomains  = "usr/lib/systemd/system/xendomains.service.d/debvisor.conf"
		guests      = "usr/lib/systemd/system/libvirt-guests.service.d/debvisor.conf"
	)
	healthy := files{
		commandLine: "placeholder dom0_mem=4G,max:4G\n", driver: "x", xendomains: "x", guests: "x", xenEmulator[1:]: "x",

		"sys/hypervisor/properties/features":     "001e28e0\n",
		"sys/hypervisor/properties/capabilities": "xen-3.0-x86_64 hvm-3.0-x86_64",
		"sys/kernel/security/apparmor/profiles":  "libvirtd (enforce)",
		"proc/xen/capabilities":                  "control_d",
		"usr/lib/grub-xen/grub-x86_64-xen.bin":   "x",
		"etc/apparmor.d/local/usr.sbin.libvirtd": xenEmulator + " PUx,",
		"etc/libvirt/libxl.conf":                 "#autoballoon = 1",
		"etc/default/libvirt-guests":             "ON_BOOT=ignore\nON_BOOT=\"start\"",

		"etc/systemd/system/multi-user.target.wants/xendomains.service": "x",
	}
	for _, c := range []struct {
		changes files
		want    string
	}{
		{nil, ""},
		{files{"sys/hypervisor/properties/features": ""}, "xen " + checkFailed},
		{files{"proc/xen/capabilities": ""}, "xen " + checkFailed},
		{files{"sys/hypervisor/properties/capabilities": "xen-3.0-x86_64"}, "xen " + checkWarning},
		{files{driver: ""}, "xen driver " + checkFailed},
		{files{commandLine: "placeholder"}, "dom0 memory " + checkWarning},
		{files{commandLine: "dom0_mem=10%"}, "dom0 memory " + checkWarning},
		{files{commandLine: "dom0_mem=10%", "etc/libvirt/libxl.conf": "autoballoon = 0"}, ""},
		{files{"etc/libvirt/libxl.conf": "autoballoon = 1"}, "dom0 memory " + checkWarning},
		{files{xendomains: ""}, "xendomains " + checkFailed},
		{files{"var/lib/xen/save/default.web": "x"}, "xendomains " + checkWarning},
		{files{guests: ""}, "libvirt-guests " + checkFailed},
		{files{guests: "", "etc/default/libvirt-guests": "#ON_BOOT=start"}, ""},
		{files{"etc/apparmor.d/local/usr.sbin.libvirtd": ""}, "apparmor " + checkFailed},
	} {
		host := maps.Clone(healthy)
		maps.Copy(host, c.changes)
		root := fstest.MapFS{}
		for name, text := range host {
			if text != "" {
				root[name] = &fstest.MapFile{Data: []byte(text)}
			}
		}
		_, driverErr := root.Stat(driver)
		var faults []string
		for _, result := range (xenHost{root, host[commandLine], driverErr}).checks() {
			if result.State == checkFailed || result.State == checkWarning {
				faults = append(faults, result.Name+" "+result.State)
			}
		}
		if got := strings.Join(faults, ", "); got != c.want {
			t.Errorf("with %q, doctor reports %q, want %q", c.changes, got, c.want)
		}
	}
}
