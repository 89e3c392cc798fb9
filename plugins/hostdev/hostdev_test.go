package hostdev_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/debvisor/debvisor/plugins/hostdev"
)

// sysfs builds a tree. Each line has the directory that links to a device, the device's path, and its attributes.
func sysfs(t *testing.T, lines string) string {
	root := t.TempDir()
	var errs []error
	create := func(path, content string) {
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o700))
		if target, link := strings.CutPrefix(content, "@"); link {
			errs = append(errs, os.Symlink(filepath.Join(root, "sys/devices", target), path))
		} else {
			errs = append(errs, os.WriteFile(path, []byte(content+"\n"), 0o600))
		}
	}
	for line := range strings.Lines(lines) {
		f := strings.Fields(line)
		create(filepath.Join(root, "sys", f[0], filepath.Base(f[1])), "@"+f[1])
		for _, attribute := range append([]string{"vendor=0x1234", "device=0x0001", "idVendor=0529", "idProduct=0001"}, f[2:]...) {
			name, value, _ := strings.Cut(attribute, "=")
			create(filepath.Join(root, "sys/devices", f[1], name), value)
		}
	}
	create(root+"/dev/sda", "")
	create(root+"/usr/share/misc/pci.ids", "1234  Acme\n# a  comment\n\t0002  GPU\n\t\t1234 0001  Board\n1235  Other\n\t0001  Wrong")
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return root
}

func TestScanBlocksTheDevicesOfTheHost(t *testing.T) {
	t.Parallel()
	devices, err := hostdev.Scan(sysfs(t, `bus/pci/devices 0000:00:01.0 class=0x060400 iommu_group=@1
		bus/pci/devices 0000:00:01.0/0000:01:00.0 device=0x0002 iommu_group=@1
		bus/pci/devices 0000:02:00.0 iommu_group=@2
		class/net 0000:02:00.0/net/eth0 flags=0x1002
		bus/pci/devices 0000:02:00.1 iommu_group=@2
		class/net 0000:02:00.1/net/eth1 flags=0x1002 master=@bond0
		bus/pci/devices 0000:03:00.0 iommu_group=@3
		block 0000:03:00.0/block/sda
		bus/pci/devices 0000:04:00.0 iommu_group=@4
		block 0000:04:00.0/nvme/nvme0/nvme0c0n1 hidden=1
		block virtual/nvme-subsystem/nvme-subsys0/nvme0n1 ../nvme0=@0000:04:00.0/nvme/nvme0
		bus/pci/devices 0000:05:00.0
		bus/pci/devices 0000:06:00.0 iommu_group=@6 sriov_numvfs=2
		bus/pci/devices 0000:07:00.0 iommu_group=@7
		bus/usb/devices 0000:07:00.0/usb1/1-1 busnum=1 devnum=2 bDeviceClass=09
		bus/usb/devices 0000:07:00.0/usb1/1-1/1-1.1 busnum=1 devnum=3 product=Key
		bus/usb/devices 0000:07:00.0/usb1/1-1/1-1.10 busnum=1 devnum=4
		class/net 0000:07:00.0/usb1/1-1/1-1.10/net/eth2 flags=0x1003`))
	var got []string
	for _, d := range devices {
		got = append(got, strings.Join([]string{d.Address, d.Name, d.IOMMUGroup + d.Controller, d.Blocked}, "|"))
	}
	if diff := cmp.Diff([]string{
		"0000:01:00.0|Acme GPU|1|",
		"0000:02:00.0|Acme|2|shares its IOMMU group with 0000:02:00.1: the host uses interface eth1",
		"0000:02:00.1|Acme|2|the host uses interface eth1",
		"0000:03:00.0|Acme|3|",
		"0000:04:00.0|Acme|4|cannot check disk nvme0n1: no such file or directory",
		"0000:05:00.0|Acme||the IOMMU is off or missing",
		"0000:06:00.0|Acme|6|it has SR-IOV virtual functions",
		"0000:07:00.0|Acme|7|the host uses interface eth2",
		"usb-1-1.1|Key|0000:07:00.0|",
		"usb-1-1.10||0000:07:00.0|the host uses interface eth2",
	}, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestScanHidesSystemPeripheralsOnlyOfTheCPUsVendor(t *testing.T) {
	t.Parallel()
	root := sysfs(t, `bus/pci/devices 0000:00:00.0 class=0x060000 vendor=0x8086
		bus/pci/devices 0000:00:05.0 class=0x088000 vendor=0x8086 iommu_group=@1
		bus/pci/devices 0000:01:00.0 class=0x0880ff vendor=0x1ac1 device=0x089a iommu_group=@2`)
	devices, err := hostdev.Scan(root)
	if err != nil || len(devices) != 1 || devices[0].Model != "1ac1:089a" || devices[0].Blocked != "" {
		t.Errorf("got %+v, %v; want the Coral Edge TPU", devices, err)
	}
}
