package cli

import (
	"context"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const xenEmulator = "/usr/libexec/xen-qemu-system-i386"

// xenHost is a host that is configured or detected as a Xen node.
type xenHost struct {
	root        fs.FS
	commandLine string // Xen's; empty: unknown
	driverErr   error  // from connecting to libvirt's Xen driver
}

func checkXen(ctx context.Context, socket string) []check {
	h := xenHost{root: os.DirFS("/")}
	if !libvirt.IsDom0(h.root) {
		return h.checks()
	}
	if out, err := plugins.RunProgram(ctx, probeTimeout, nil, "xl", "info"); err == nil {
		h.commandLine = string(regexp.MustCompile(`xen_commandline.*`).Find(out))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	h.driverErr = libvirt.CheckXenDriver(ctx, socket)
	return h.checks()
}

func (h xenHost) checks() []check {
	if !libvirt.IsDom0(h.root) {
		return []check{{Name: "xen", State: checkFailed, Detail: `accel = "xen" is set, but this host is not a Xen dom0`,
			Next: "apt install xen-system-amd64, then reboot into Xen"}}
	}
	return []check{
		h.checkHypervisor(),
		h.checkDriver(),
		h.checkFile("qemu-system-xen", xenEmulator, checkFailed, "apt install qemu-system-xen"),
		h.checkFile("grub-xen", "/usr/lib/grub-xen/grub-x86_64-xen.bin", checkWarning,
			"PV and PVH guests cannot boot from a disk without it: apt install grub-xen-host"),
		h.checkFile("ovmf", "/usr/share/OVMF/OVMF_XEN.fd", checkSkipped,
			"for UEFI guests, install an OvmfXen build as /usr/share/OVMF/OVMF_XEN.fd; Debian 13 has none"),
		h.checkMemory(), h.checkXendomains(), h.checkLibvirtGuests(), h.checkAppArmor(),
		{Name: "failover", State: checkSkipped, Detail: api.Unsupported(api.HypervisorXen, api.CapLease).Message,
			Next: "for automatic failover, configure this host's BMC; see: debvisor bmc --help"},
	}
}

// find returns the files that match an absolute pattern, without their leading slash.
func (h xenHost) find(pattern string) []string {
	files, _ := fs.Glob(h.root, pattern[1:]) // the patterns are valid
	return files
}

// read returns the contents of the readable files that match the patterns.
func (h xenHost) read(patterns ...string) string {
	var text strings.Builder
	for _, pattern := range patterns {
		for _, file := range h.find(pattern) {
			raw, _ := fs.ReadFile(h.root, file)
			text.Write(append(raw, '\n'))
		}
	}
	return strings.TrimSpace(text.String())
}

// setting returns the last word that a configuration file assigns to a name.
func (h xenHost) setting(file, name string) (value string) {
	for _, match := range regexp.MustCompile(`(?m)^\s*`+name+`\s*=[ \t"']*(\w*)`).FindAllStringSubmatch(h.read(file), -1) {
		value = match[1]
	}
	return value
}

func (h xenHost) hasDropIn(unit string) bool {
	file := "/systemd/system/" + unit + ".service.d/debvisor.conf"
	return h.read("/usr/lib"+file, "/etc"+file) != ""
}

func (h xenHost) checkFile(name, pattern, stateIfMissing, next string) check {
	files := h.find(pattern)
	if len(files) == 0 {
		return check{Name: name, State: stateIfMissing, Detail: "not installed", Next: next}
	}
	return check{Name: name, State: checkOK, Detail: "/" + files[0]}
}

func (h xenHost) checkHypervisor() check {
	dom0 := "dom0 of Xen " + h.read("/sys/hypervisor/version/major") + "." + h.read("/sys/hypervisor/version/minor")
	switch {
	case len(h.find("/proc/xen/capabilities")) == 0:
		return check{Name: "xen", State: checkFailed, Detail: dom0 + ", but Xen's daemons have not started",
			Next: "systemctl start xen, then: systemctl restart libvirtd"}
	case !strings.Contains(h.read("/sys/hypervisor/properties/capabilities"), "hvm-"):
		return check{Name: "xen", State: checkWarning, Detail: dom0 + " without hardware virtualization; only PV guests can run",
			Next: "enable VT-x or AMD-V in the firmware"}
	}
	return check{Name: "xen", State: checkOK, Detail: dom0 + " with hardware virtualization"}
}

func (h xenHost) checkDriver() check {
	if h.driverErr != nil {
		return check{Name: "xen driver", State: checkFailed, Detail: api.AsError(h.driverErr).Message,
			Next: "apt install libvirt-daemon-driver-xen, then: systemctl restart libvirtd"}
	}
	return check{Name: "xen driver", State: checkOK, Detail: "libvirt answers at xen:///system"}
}

// checkMemory wants a dom0 of a fixed size, because placement offers VMs only the memory that dom0 does not have.
func (h xenHost) checkMemory() check {
	c := check{Name: "dom0 memory", State: checkWarning}
	limit := regexp.MustCompile(`\bdom0[_-]mem=\S+`).FindString(h.commandLine)
	// libvirt disables autoballooning only for this form of the option; see libxlGetAutoballoonConf.
	recognized := regexp.MustCompile(`^dom0_mem=((min:|max:)?\d+[bBkKmMgG]?,?)+$`).MatchString(limit)
	autoballoon := h.setting("/etc/libvirt/libxl.conf", "autoballoon")
	switch {
	case h.commandLine == "":
		c.State = checkSkipped
		c.Detail = "Xen's command line cannot be read; this needs root and xl"
	case limit == "":
		c.Detail = "not limited, so dom0 holds the memory that VMs need"
		c.Next = `set e.g. GRUB_CMDLINE_XEN_DEFAULT="dom0_mem=4G,max:4G" in /etc/default/grub.d/xen.cfg, run update-grub, and reboot`
	case autoballoon == "1" || autoballoon == "" && !recognized:
		c.Detail = "autoballooning is enabled, so starting a VM can shrink dom0"
		c.Next = "set autoballoon = 0 in /etc/libvirt/libxl.conf, then: systemctl restart libvirtd"
	default:
		c.State = checkOK
		c.Detail = limit
	}
	return c
}

// checkXendomains looks for Xen's own service that saves all guests when it stops, and restores them when it starts.
func (h xenHost) checkXendomains() check {
	const name = "xendomains"
	saved := h.find("/var/lib/xen/save/*")
	switch {
	case len(h.find("/etc/systemd/system/*.wants/xendomains.service")) > 0 && !h.hasDropIn(name):
		return check{Name: name, State: checkFailed, Detail: "enabled; it could restore a VM that already runs on another node",
			Next: "install the debvisor package, or run: systemctl disable xendomains; systemctl mask xendomains"}
	case len(saved) > 0:
		return check{Name: name, State: checkWarning, Detail: "it has saved guests, e.g. /" + saved[0],
			Next: "delete the files of debvisor's VMs: restoring a VM that has run since then corrupts its disks"}
	}
	return check{Name: name, State: checkOK, Detail: "does not save or restore VMs"}
}

func (h xenHost) checkLibvirtGuests() check {
	const name = "libvirt-guests"
	if h.setting("/etc/default/libvirt-guests", "ON_BOOT") == "start" && !h.hasDropIn(name) {
		return check{Name: name, State: checkFailed, Detail: "it could start a VM at boot that already runs on another node",
			Next: "install the debvisor package, or set ON_BOOT=ignore in /etc/default/libvirt-guests"}
	}
	return check{Name: name, State: checkOK, Detail: "does not start debvisor's VMs at boot"}
}

// checkAppArmor looks for a rule that Debian's profile for libvirtd lacks.
func (h xenHost) checkAppArmor() check {
	const profile, local = "/etc/apparmor.d/usr.sbin.libvirtd", "/etc/apparmor.d/local/usr.sbin.libvirtd"
	switch {
	case !strings.Contains(h.read("/sys/kernel/security/apparmor/profiles"), "libvirtd (enforce)"):
		return check{Name: "apparmor", State: checkSkipped, Detail: "libvirtd is not confined, or this user cannot read the profiles"}
	case !strings.Contains(h.read(profile, local), "xen-qemu-system-"):
		return check{Name: "apparmor", State: checkFailed, Detail: "libvirtd may not run Xen's QEMU, so VMs cannot start",
			Next: `add "` + xenEmulator + ` PUx," to ` + local + ", then: apparmor_parser -r " + profile}
	}
	return check{Name: "apparmor", State: checkOK, Detail: "enabled, and lets libvirtd run Xen's QEMU"}
}
