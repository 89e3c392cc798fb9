package lab

import (
	"context"
	"errors"
)

// StartUdev is the shell command that starts udev on a Host with LVM.
const StartUdev = "/lib/systemd/systemd-udevd --daemon --resolve-names=never </dev/null >/dev/null 2>&1"

// FetchLVMHost downloads the packages of such a host, for a test that is about to lose its network.
func FetchLVMHost(ctx context.Context) error {
	if _, err := debianBase(ctx); err != nil {
		return err
	}
	_, err := udevRoot(ctx)
	return err
}

func udevRoot(ctx context.Context) (string, error) {
	return unpackedOnce(ctx, "udev", func(ctx context.Context, work string) (string, error) {
		return unpackPackages(ctx, work, func() ([]string, error) { return []string{"udev", "libkmod2", "libsystemd-shared"}, nil })
	})
}

// lvm adds LVM with Debian's settings, and the udev that these rely on.
func (a *archive) lvm() error {
	root, err := udevRoot(context.Background())
	if err != nil {
		return err
	}
	for _, program := range []string{"/sbin/lvm", "/sbin/dmsetup", "/usr/sbin/dmsetup"} {
		if err := a.program(program, program); err != nil {
			return err
		}
	}
	return errors.Join(a.unpacked(root, "bin/udevadm"), a.copies("/etc/lvm/lvm.conf"), a.copies("/usr/lib/udev/rules.d/5[56]-*m.rules"),
		a.copies("/usr/lib/udev/rules.d/60-persistent-storage-dm.rules"), a.copies("/usr/lib/udev/rules.d/95-dm-notify.rules"))
}
