package lab

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// zfs adds what e2e/setup/zfs.sh has built and unpacked for the kernel, and makes its modules known to b.
func (a *archive) zfs(b base) error {
	root := cached("zfs-" + strings.TrimPrefix(filepath.Base(b.kernel), "vmlinuz-"))
	modules, err := findModules(filepath.Join(root, "modules"))
	if err != nil {
		return fmt.Errorf("%w: run make setup-zfs", err)
	}
	maps.Copy(b.modules, modules)
	return a.unpacked(root, "sbin/zfs", "sbin/zpool", "bin/udevadm", "lib/udev/zvol_id", "lib/udev/rules.d/60-zvol.rules")
}

// unpacked adds files of packages that are unpacked below root, with the libraries of programs.
func (a *archive) unpacked(root string, names ...string) error {
	for _, name := range names {
		from := filepath.Join(root, name)
		if _, err := os.Stat(from); err != nil {
			from = filepath.Join(root, "usr", name)
		}
		for _, to := range []string{name, "usr/" + name} { // Debian 12 uses the first path, Debian 13 the second
			if err := a.copy(to, from); err != nil {
				return err
			}
		}
		if filepath.Ext(name) == "" {
			if err := a.unpackedLibraries(root, from); err != nil {
				return err
			}
		}
		if name == "bin/udevadm" { // the daemon is the same program under another name
			if err := a.copy("lib/systemd/systemd-udevd", from); err != nil {
				return err
			}
		}
	}
	return nil
}

// unpackedLibraries adds the libraries of a program that is unpacked below root, from there or from this machine.
func (a *archive) unpackedLibraries(root, program string) error {
	const dir = "/lib/x86_64-linux-gnu"
	ldd := exec.Command("ldd", program)
	ldd.Env = append(os.Environ(), "LD_LIBRARY_PATH="+root+dir+":"+root+"/usr"+dir+":"+root+"/usr"+dir+"/systemd")
	out, err := ldd.CombinedOutput()
	if err != nil || strings.Contains(string(out), "=> not found") {
		return fmt.Errorf("list the libraries of %s (%v): %s", program, err, out)
	}
	for _, found := range libraryLine.FindAllStringSubmatch(string(out), -1) {
		if err := a.copy(strings.TrimPrefix(found[1], root), found[1]); err != nil {
			return err
		}
	}
	return nil
}
