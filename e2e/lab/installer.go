package lab

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// installerScript is process 1 of the installer. It repeats its prompt, so a console that connects late sees it.
const installerScript = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
exec </dev/ttyS0 >/dev/ttyS0 2>&1
for m in $(cat /etc/modules); do insmod /lib/modules/$m.ko; done
until echo "INSTALLER-READY: type install"; read -t 3 -r answer && [ "$answer" = install ]; do :; done
gunzip -c /system.gz >/dev/vda && sync && reboot -f
echo INSTALL-FAILED
exec sh
`

const installerConfig = `SERIAL 0 115200
DEFAULT install
LABEL install
  LINUX vmlinuz
  INITRD initrd.gz,payload
  APPEND rdinit=/install ` + KernelArgs + `
`

// InstallerISO builds an ISO that boots with BIOS and returns its path. It prints INSTALLER-READY on the serial console.
// After the line "install", it writes the tiny guest g to the first virtio disk and reboots. The VM needs 256 MiB of
// memory and a disk of 48 MiB.
func InstallerISO(t testing.TB, g Guest) string {
	t.Helper()
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("build the installer ISO (requires the packages xorriso and isolinux): %v", err)
		}
	}
	must(run(t.Context(), dir, "qemu-img", "convert", "-U", "-O", "raw", g.Disk, "system"))
	must(run(t.Context(), dir, "gzip", "-1", "system"))
	system, err := os.ReadFile(filepath.Join(dir, "system.gz"))
	must(err)
	var payload bytes.Buffer
	archive := &cpioWriter{w: &payload}
	archive.file("install", 0o755, []byte(installerScript))
	archive.file("system.gz", 0o644, system)
	root := filepath.Join(dir, "root")
	must(errors.Join(archive.Close(), os.Mkdir(root, 0o755),
		os.WriteFile(filepath.Join(root, "payload"), payload.Bytes(), 0o644),
		os.WriteFile(filepath.Join(root, "isolinux.cfg"), []byte(installerConfig), 0o644)))
	must(run(t.Context(), dir, "cp", g.Kernel, g.Initrd, "/usr/lib/ISOLINUX/isolinux.bin", "/usr/lib/syslinux/modules/bios/ldlinux.c32", root))
	// Like Debian's installer, it is a hybrid ISO: it also has a boot sector.
	must(run(t.Context(), dir, "xorriso", "-as", "mkisofs", "-o", "installer.iso", "-b", "isolinux.bin", "-no-emul-boot",
		"-boot-load-size", "4", "-boot-info-table", "-isohybrid-mbr", "/usr/lib/ISOLINUX/isohdpfx.bin", root))
	return filepath.Join(dir, "installer.iso")
}
