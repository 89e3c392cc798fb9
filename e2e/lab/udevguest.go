package lab

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// UdevGuestAddress is the static address of the udev guest, in a /24.
const UdevGuestAddress = "10.80.0.18"

// udevStart configures the guest as an installation on Proxmox VE would be.
const udevStart = `/lib/systemd/systemd-udevd --daemon --resolve-names=never
udevadm trigger --action=add --subsystem-match=net --subsystem-match=block
udevadm settle
for nic in ens18 enp6s18; do ip link set $nic up && ip addr add ` + UdevGuestAddress + `/24 dev $nic; done 2>/dev/null
mkdir /boot
mount -t vfat -o ro /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi0-part1 /boot
`

// UdevGuestFor is the tiny guest with Debian's udev and standard kernel, which has drivers for emulated hardware. It gives
// UdevGuestAddress to ens18 or enp6s18, and mounts its disk on /boot if that has the ID of Proxmox VE's scsi0. It needs 256 MiB.
func UdevGuestFor(t testing.TB) Guest {
	t.Helper()
	return udevGuest(t, "udev-guest", udevStart, append(guestModules(), "ahci", "ata_piix", "sym53c8xx", "megaraid_sas"))
}

// vmwareStart configures the network only once the root disk is there, as a system with a host-only initramfs does.
const vmwareStart = `/lib/systemd/systemd-udevd --daemon --resolve-names=never
udevadm trigger --action=add --subsystem-match=net --subsystem-match=block
udevadm settle
mkdir /boot
for try in $(seq 100); do [ -b /dev/sda1 ] || usleep 100000; done
mount -t vfat -o ro /dev/sda1 /boot && ip link set ens192 up && ip addr add ` + UdevGuestAddress + `/24 dev ens192
`

// VMwareGuestFor is the udev guest as it would be installed on VMware: its only SCSI or SATA driver is vmw_pvscsi, and it gives
// UdevGuestAddress to ens192.
func VMwareGuestFor(t testing.TB) Guest {
	t.Helper()
	modules := slices.DeleteFunc(guestModules(), func(name string) bool { return name == "virtio_scsi" })
	return udevGuest(t, "vmware-guest", vmwareStart, modules)
}

func udevGuest(t testing.TB, name, start string, modules []string) Guest {
	t.Helper()
	modules = append(modules, "vmw_pvscsi", "e1000", "e1000e", "vfat", "nls_cp437", "nls_ascii")
	first := strings.Replace(guestInit, "hostname tiny\n", "hostname tiny\n"+start, 1)
	version := fmt.Sprintf("%x", sha256.Sum256([]byte(first+strings.Join(modules, " "))))
	g, err := guestOnce(t.Context(), cached(name), version, func(ctx context.Context, work string, g Guest) error {
		root, err := unpackKernel(ctx, work, "linux-image-amd64", "busybox-static", "udev", "libkmod2", "libsystemd-shared")
		if err != nil {
			return err
		}
		initrd, err := packInitrd(root, first, modules, func(c *cpioWriter) error { return addUdev(c, root) })
		if err != nil {
			return err
		}
		if err := writeKernel(root, g, initrd); err != nil {
			return err
		}
		raw := filepath.Join(work, "disk.raw")
		if err := buildDisk(ctx, raw, g); err != nil {
			return err
		}
		return convertDisk(ctx, work, raw, g)
	})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func addUdev(c *cpioWriter, root string) error {
	a := &archive{cpio: c, has: map[string]bool{}}
	return a.unpacked(root, "bin/udevadm", "lib/udev/scsi_id", "lib/udev/ata_id", "lib/systemd/network/99-default.link",
		"lib/udev/rules.d/60-persistent-storage.rules", "lib/udev/rules.d/75-net-description.rules", "lib/udev/rules.d/80-net-setup-link.rules")
}
