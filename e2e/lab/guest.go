package lab

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// guestTimeout bounds the making of the tiny guest, downloads included.
const guestTimeout = 5 * time.Minute

//go:embed guest-init.sh
var guestInit string

// Guest is a tiny Linux: Debian's cloud kernel and busybox. On its serial line
// it prints what its seed says (between SEED-BEGIN and SEED-END), then a line
// that begins with GUEST-READY, then a tick a second, and it runs the lines
// that it reads as shell commands. It obeys the ACPI power button. It needs 96
// MiB of memory and boots in 3 to 9 s without KVM.
type Guest struct {
	Kernel string // for direct boot
	Initrd string
	Disk   string // qcow2, boots by itself with BIOS
}

// KernelArgs is the command line for a direct boot.
const KernelArgs = "console=ttyS0 quiet panic=-1"

// TinyGuest makes the guest in dir, or finds it there. Several processes may
// ask for the same dir at once. It needs root only to read its own result.
func TinyGuest(ctx context.Context, dir string) (Guest, error) {
	return guestOnce(ctx, dir, guestVersion(), buildGuest)
}

// guestOnce has the files of one version of a guest in dir.
func guestOnce(ctx context.Context, dir, version string, build func(ctx context.Context, work string, g Guest) error) (Guest, error) {
	ctx, cancel := context.WithTimeout(ctx, guestTimeout)
	defer cancel()
	dir, err := filepath.Abs(dir)
	if err != nil {
		return Guest{}, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Guest{}, fmt.Errorf("make guest directory: %w", err)
	}
	unlock, err := lockFile(filepath.Join(dir, "lock"))
	if err != nil {
		return Guest{}, err
	}
	defer unlock()
	g := Guest{Kernel: filepath.Join(dir, "vmlinuz"), Initrd: filepath.Join(dir, "initrd.gz"), Disk: filepath.Join(dir, "tiny.qcow2")}
	stamp := filepath.Join(dir, "stamp")
	if found, err := os.ReadFile(stamp); err == nil && string(found) == version {
		return g, nil
	}
	work, err := os.MkdirTemp(dir, "work-")
	if err != nil {
		return Guest{}, fmt.Errorf("make guest directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	if err := build(ctx, work, g); err != nil {
		return Guest{}, fmt.Errorf("make the guest in %s: %w", dir, err)
	}
	return g, os.WriteFile(stamp, []byte(version), 0o644)
}

// TinyGuestFor makes the guest in the user's cache directory for a test. Where
// its parts cannot be had the test fails: whoever can run guests needs one.
func TinyGuestFor(t testing.TB) Guest {
	t.Helper()
	g, err := TinyGuest(t.Context(), cached("guest"))
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// cached is where the user's cache directory has what is made once.
func cached(name string) string {
	base, err := os.UserCacheDir()
	if err != nil {
		base = os.TempDir()
	}
	return filepath.Join(base, "debvisor-lab", name)
}

// guestVersion changes with what goes into the guest.
func guestVersion() string {
	sum := sha256.Sum256([]byte(guestInit + bootConfig + agentProgram + shutdownProgram + passwordProgram + strings.Join(guestModules(), " ")))
	return hex.EncodeToString(sum[:])
}

func guestModules() []string {
	return []string{
		"virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "virtio_rng", "virtio_balloon", "virtio_scsi",
		"virtio_mem", "sd_mod", "sr_mod", "isofs", "nls_utf8", "button", "evdev",
	}
}

func buildGuest(ctx context.Context, work string, g Guest) error {
	root, err := unpackDebian(ctx, work)
	if err != nil {
		return err
	}
	initrd, err := buildInitrd(root, guestInit, guestModules())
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
}

// writeKernel writes what a direct boot takes.
func writeKernel(root string, g Guest, initrd []byte) error {
	kernels, err := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if err != nil || len(kernels) != 1 {
		return fmt.Errorf("the kernel package holds %d kernels", len(kernels))
	}
	kernel, err := os.ReadFile(kernels[0])
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(g.Kernel, kernel, 0o644), os.WriteFile(g.Initrd, initrd, 0o644))
}

func convertDisk(ctx context.Context, work, raw string, g Guest) error {
	temp := filepath.Join(work, "disk.qcow2")
	if err := run(ctx, work, "qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, temp); err != nil {
		return err
	}
	return os.Rename(temp, g.Disk)
}

// unpackDebian unpacks the kernel, busybox and the guest's agent.
func unpackDebian(ctx context.Context, work string) (string, error) {
	return unpackKernel(ctx, work, "linux-image-cloud-amd64", "busybox-static", "qemu-guest-agent")
}

// unpackKernel unpacks the kernel of a metapackage, and more packages.
func unpackKernel(ctx context.Context, work, kernel string, more ...string) (string, error) {
	return unpackPackages(ctx, work, func() ([]string, error) {
		out, err := exec.CommandContext(ctx, "apt-cache", "depends", "--no-recommends", "--no-suggests", kernel).Output()
		if err != nil {
			return nil, fmt.Errorf("look up %s: %w", kernel, err)
		}
		for line := range strings.Lines(string(out)) {
			if _, name, ok := strings.Cut(line, "Depends: linux-image-"); ok {
				return append([]string{"linux-image-" + strings.TrimSpace(name)}, more...), nil
			}
		}
		return nil, fmt.Errorf("the package %s names no kernel", kernel)
	})
}

// unpackPackages downloads packages into work and unpacks them, without
// installing anything. Where the lists of packages are missing or name files
// that are gone, it fetches them anew and tries once more.
func unpackPackages(ctx context.Context, work string, list func() ([]string, error)) (string, error) {
	download := func() error {
		names, err := list()
		if err != nil {
			return err
		}
		return run(ctx, work, "apt-get", append([]string{"-q", "-o", "APT::Sandbox::User=root", "download"}, names...)...)
	}
	if err := download(); err != nil {
		if e := run(ctx, work, "apt-get", "-q", "-o", "DPkg::Lock::Timeout=300", "update"); e != nil {
			return "", errors.Join(err, e)
		}
		if err := download(); err != nil {
			return "", err
		}
	}
	packages, err := filepath.Glob(filepath.Join(work, "*.deb"))
	if err != nil {
		return "", err
	}
	root := filepath.Join(work, "root")
	for _, p := range packages {
		if err := run(ctx, work, "dpkg", "-x", p, root); err != nil {
			return "", err
		}
	}
	return root, nil
}

func buildInitrd(root, first string, modules []string) ([]byte, error) {
	return packInitrd(root, first, modules, func(c *cpioWriter) error {
		c.dir("etc/acpi")
		c.dir("etc/acpi/PWRF")
		c.file("etc/acpi/PWRF/00000080", 0o755, []byte("#!/bin/sh\necho POWER-BUTTON >/dev/ttyS0\nsync\nexec /bin/busybox poweroff -f\n"))
		return addAgent(c, root)
	})
}

// packInitrd makes an initial RAM disk of busybox, a first process, the modules
// that it loads, and more.
func packInitrd(root, first string, wanted []string, more func(c *cpioWriter) error) ([]byte, error) {
	tree, err := findModules(root)
	if err != nil {
		return nil, err
	}
	modules, err := tree.resolve(wanted)
	if err != nil {
		return nil, err
	}
	busybox, err := os.ReadFile(filepath.Join(root, "bin", "busybox"))
	if errors.Is(err, os.ErrNotExist) { // where / and /usr are merged
		busybox, err = os.ReadFile(filepath.Join(root, "usr", "bin", "busybox"))
	}
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	c := &cpioWriter{w: zip}
	for _, dir := range []string{"bin", "dev", "proc", "sys", "mnt", "run", "tmp", "etc", "lib", "lib/modules"} {
		c.dir(dir)
	}
	c.add("dev/console", cpioNode|0o600, nil, [2]uint32{5, 1})
	c.file("init", 0o755, []byte(first))
	c.file("bin/busybox", 0o755, busybox)
	names := ""
	for _, m := range modules {
		c.file("lib/modules/"+m.name+".ko", 0o644, m.content)
		names += m.name + "\n"
	}
	c.file("etc/modules", 0o644, []byte(names))
	if err := errors.Join(more(c), c.Close(), zip.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// run executes a program in dir with a plain environment.
func run(ctx context.Context, dir, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "MTOOLS_SKIP_CHECK=1"}
	for _, name := range []string{"http_proxy", "https_proxy", "no_proxy"} {
		if value, ok := os.LookupEnv(name); ok {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
	}
	return nil
}

func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { _ = f.Close() }, nil
}
