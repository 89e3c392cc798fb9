// Package hostdev reads a host's PCI and USB devices from sysfs, and finds those that the host needs itself.
package hostdev

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	isaBridgeClass = "0x0601"
	usbHubClass    = "09"
	interfaceUp    = 0x1 // IFF_UP

	vendorIntel = "0x8086"
	vendorAMD   = "0x1022"
	vendorHygon = "0x1d94"
)

// isPlumbing reports whether a PCI class is a host or PCI bridge, an IOMMU, or an internal function of the CPU. No VM gets those.
func isPlumbing(class, vendor string) bool {
	// CPUs share these catch-all classes with cards such as the Coral Edge TPU.
	if hasClass(class, "0x0880", "0x1101", "0x1300") {
		return slices.Contains([]string{vendorIntel, vendorAMD, vendorHygon}, vendor)
	}
	return hasClass(class, "0x0600", "0x0604", "0x0806")
}

func hasClass(class string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(class, prefix) })
}

// Scan lists the devices of the host whose root directory is root. It changes nothing.
func Scan(root string) ([]plugins.HostDevice, error) {
	s := &scan{root: root}
	s.findUses()
	devices := append(s.pci(), s.usb()...)
	if s.err != nil {
		return nil, fmt.Errorf("scan devices: %w", s.err)
	}
	for i := range devices {
		d := &devices[i]
		d.Name, d.Blocked = api.CleanText(d.Name, api.DeviceTextMax), api.CleanText(d.Blocked, api.DeviceTextMax)
	}
	return devices, nil
}

type scan struct {
	root string
	uses []use
	err  error
}

// use is a directory below /sys/devices that the host depends on. It also depends on every device above it.
type use struct{ dir, reason string }

// list resolves the links in a directory. A missing one is empty, as on a kernel without USB.
func (s *scan) list(dir string) (targets []string) {
	entries, err := os.ReadDir(dir)
	s.note(err)
	for _, entry := range entries {
		target, err := filepath.EvalSymlinks(filepath.Join(dir, entry.Name()))
		if s.note(err); err == nil {
			targets = append(targets, target)
		}
	}
	return targets
}

func (s *scan) note(err error) {
	if !errors.Is(err, fs.ErrNotExist) {
		s.err = cmp.Or(s.err, err)
	}
}

// read returns an attribute, which is empty if the device lacks it.
func read(dir, name string) string {
	raw, _ := os.ReadFile(filepath.Join(dir, name)) // #nosec G304 -- a path in sysfs
	return strings.TrimSpace(string(raw))
}

func (s *scan) findUses() {
	for _, dir := range s.list(filepath.Join(s.root, "sys/block")) {
		paths := []string{dir}
		if strings.Contains(dir, "/nvme-subsystem/") { // with native multipath, links to the controllers are beside the disk
			paths = s.list(filepath.Dir(dir))
		} else if strings.Contains(dir, "/devices/virtual/") || read(dir, "hidden") == "1" {
			continue
		}
		if reason := s.diskUse(filepath.Base(dir)); reason != "" {
			for _, path := range paths {
				s.uses = append(s.uses, use{path, reason})
			}
		}
	}
	for _, dir := range s.list(filepath.Join(s.root, "sys/class/net")) {
		flags, err := strconv.ParseUint(read(dir, "flags"), 0, 32)
		if _, noMaster := os.Lstat(filepath.Join(dir, "master")); err != nil || flags&interfaceUp != 0 || noMaster == nil {
			s.uses = append(s.uses, use{dir, "the host uses interface " + filepath.Base(dir)})
		}
	}
	for _, dir := range s.list(filepath.Join(s.root, "sys/class/watchdog")) {
		s.uses = append(s.uses, use{dir, "it provides the host's watchdog"})
	}
}

// diskUse asks the kernel: an exclusive open fails while a file system, swap, LVM, RAID or ZFS holds the disk or a partition.
func (s *scan) diskUse(name string) string {
	path := filepath.Join(s.root, "dev", strings.ReplaceAll(name, "!", "/"))
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_EXCL|syscall.O_NONBLOCK, 0) // #nosec G304 -- a disk that sysfs names
	switch {
	case errors.Is(err, syscall.EBUSY):
		return "the host uses disk " + name
	case err != nil:
		return fmt.Sprintf("cannot check disk %s: %v", name, errors.Unwrap(err))
	}
	s.note(f.Close())
	return ""
}

func (s *scan) useOf(dir string) string {
	for _, u := range s.uses {
		if strings.HasPrefix(u.dir, dir+"/") {
			return u.reason
		}
	}
	return ""
}

func (s *scan) pci() (devices []plugins.HostDevice) {
	groups := map[string]string{} // why a group is blocked
	for _, dir := range s.list(filepath.Join(s.root, "sys/bus/pci/devices")) {
		class, vendor, product := read(dir, "class"), read(dir, "vendor"), read(dir, "device")
		d := api.HostDevice{Address: filepath.Base(dir), Model: strings.ReplaceAll(vendor+":"+product, "0x", ""), Blocked: s.useOf(dir)}
		if isPlumbing(class, vendor) || vendor == "" || product == "" || !api.IsDeviceAddress(d.Address) {
			continue
		}
		if group, err := os.Readlink(filepath.Join(dir, "iommu_group")); err == nil {
			d.IOMMUGroup = filepath.Base(group)
		}
		switch {
		case d.Blocked != "":
		case d.IOMMUGroup == "" || read(dir, "iommu_group/name") == "vfio-noiommu":
			d.Blocked = "the IOMMU is off or missing"
		case strings.HasPrefix(class, isaBridgeClass):
			d.Blocked = "it is part of the chipset"
		case cmp.Or(read(dir, "sriov_numvfs"), "0") != "0":
			d.Blocked = "it has SR-IOV virtual functions"
		}
		if d.Blocked != "" {
			groups[d.IOMMUGroup] = fmt.Sprintf("shares its IOMMU group with %s: %s", d.Address, d.Blocked)
		}
		devices = append(devices, plugins.HostDevice{HostDevice: d})
	}
	for i := range devices {
		devices[i].Blocked = cmp.Or(devices[i].Blocked, groups[devices[i].IOMMUGroup])
	}
	s.name(devices)
	return devices
}

// name looks PCI devices up in pci.ids(5), if that is installed. It streams the file, which has over a megabyte.
func (s *scan) name(devices []plugins.HostDevice) {
	f, err := os.Open(filepath.Join(s.root, "usr/share/misc/pci.ids"))
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	var vendor, vendorName string
	for lines := bufio.NewScanner(f); lines.Scan(); {
		id, name, found := strings.Cut(lines.Text(), "  ")
		if !found || strings.HasPrefix(id, "#") {
			continue
		}
		prefix := id + ":"
		if product, indented := strings.CutPrefix(id, "\t"); indented {
			prefix, name = vendor+product, vendorName+" "+name
		} else {
			vendor, vendorName = prefix, name
		}
		for i := range devices {
			if strings.HasPrefix(devices[i].Model, prefix) {
				devices[i].Name = name
			}
		}
	}
}

func (s *scan) usb() (devices []plugins.HostDevice) {
	for _, dir := range s.list(filepath.Join(s.root, "sys/bus/usb/devices")) {
		d := api.HostDevice{Address: api.USBPrefix + filepath.Base(dir), Model: read(dir, "idVendor") + ":" + read(dir, "idProduct")}
		bus, noBus := strconv.Atoi(read(dir, "busnum"))
		number, noNumber := strconv.Atoi(read(dir, "devnum"))
		if noBus != nil || noNumber != nil || !api.IsDeviceAddress(d.Address) || read(dir, "bDeviceClass") == usbHubClass {
			continue
		}
		d.Name, d.Blocked = strings.TrimSpace(read(dir, "manufacturer")+" "+read(dir, "product")), s.useOf(dir)
		for parent := range strings.SplitSeq(dir, "/") {
			if api.IsDeviceAddress(parent) {
				d.Controller = parent
			}
		}
		devices = append(devices, plugins.HostDevice{HostDevice: d, USBBus: bus, USBDevice: number})
	}
	return devices
}
