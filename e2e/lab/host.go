package lab

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/plugins"
)

// Defaults and limits of a Host.
const (
	hostMemoryMiB  = 512
	hostCPUs       = 2
	hostTimeout    = 5 * time.Minute
	hostDisksMax   = 20      // the letters that virtio disks have names of
	hostPrintedMax = 4 << 20 // bytes of what a program prints that are kept
	hostConsoleMax = 4 << 10 // bytes of the kernel's last words in an error
)

//go:embed host-init.sh
var hostInit string

// Host is a machine on Debian's cloud kernel that stands in for a host whose
// own kernel lacks something: VLANs, bonds, connections followed over bridges,
// device-mapper. It is a guest of QEMU in software emulation, whatever the
// machine has (a /dev/kvm can be there and hang), whose root is in memory. It
// has busybox, what is named here, and nothing else: no network, no disk.
type Host struct {
	Modules   []string          // of the kernel, each loaded after its needs
	Programs  []string          // of this machine, as found in PATH; they lie at the same path there, with their libraries
	Copies    []string          // patterns, as of filepath.Glob, of files and directories of this machine that lie at the same path there
	Files     map[string][]byte // by absolute path; "/etc/passwd" has root and nobody without one of yours
	DiskBytes []int64           // empty disks of these sizes: /dev/vda, /dev/vdb, …
	ZFS       bool              // it has the modules and programs of ZFS, and systemd-udevd, which the program has to start
	LVM       bool              // it has LVM and the device mapper; the program has to run StartUdev
	Debian13  bool              // it runs Debian 13's standard kernel, whichever release this machine has
	IOMMU     bool              // it has an emulated Intel IOMMU
	QEMUArgs  []string          // more arguments, e.g. for devices
	MemoryMiB int               // 0: 512
	Timeout   time.Duration     // from power on to power off; 0: 5 minutes
}

// HostResult is what a program did on a Host.
type HostResult struct {
	Printed string // by the program, on both of its outputs
	Status  int    // of its exit; 0: it ended well
	Console string // what the kernel and the first process said
}

// Run makes the machine, runs a program of this one as root on it, and waits
// until it has ended. The program's libraries are brought along. The result is
// there also with an error, which is one of the machine: a program that ends
// with a status of its own is none. What the program prints is copied to
// progress while it runs, if that is not nil.
func (h Host) Run(ctx context.Context, progress io.Writer, program string, args ...string) (HostResult, error) {
	ctx, cancel := context.WithTimeout(ctx, h.timeout())
	defer cancel()
	work, err := os.MkdirTemp("", "debvisor-host-")
	if err != nil {
		return HostResult{}, fmt.Errorf("make the host's directory: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	if len(h.DiskBytes) > hostDisksMax {
		return HostResult{}, fmt.Errorf("a host with %d disks: at most %d", len(h.DiskBytes), hostDisksMax)
	}
	base, err := h.base(ctx)
	if err != nil {
		return HostResult{}, err
	}
	initrd := filepath.Join(work, "initrd")
	if err := h.writeInitrd(initrd, base, program, args); err != nil {
		return HostResult{}, err
	}
	disks, err := h.makeDisks(work)
	if err != nil {
		return HostResult{}, err
	}
	var iommu []string
	if h.IOMMU { // QEMU needs it before all PCI devices
		iommu = []string{"-device", "intel-iommu,intremap=on"}
	}
	return h.boot(ctx, work, progress, slices.Concat(iommu, h.machine(work, base.kernel, initrd), disks, h.QEMUArgs))
}

func (h Host) timeout() time.Duration {
	if h.Timeout == 0 {
		return hostTimeout
	}
	return h.Timeout
}

// machine is QEMU's command line. The program's outputs and its status have
// lines of their own, so that the kernel's messages do not mix with them. The
// kernel does not check that its timer ticks in time: on a busy machine an
// emulated one does not, and the kernel would panic.
func (h Host) machine(work, kernel, initrd string) []string {
	memory := h.MemoryMiB
	if memory == 0 {
		memory = hostMemoryMiB
	}
	return []string{
		"-accel", "tcg,thread=multi", "-machine", "q35", "-cpu", "max", "-smp", fmt.Sprint(hostCPUs), "-m", fmt.Sprint(memory),
		"-kernel", kernel, "-initrd", initrd, "-append", "console=ttyS0 panic=-1 quiet loglevel=5 no_timer_check", "-no-reboot",
		"-nodefaults", "-display", "none", "-device", "virtio-rng-pci", "-device", "virtio-serial-pci",
		"-chardev", "file,id=console,path=" + filepath.Join(work, "console"), "-serial", "chardev:console",
		"-chardev", "file,id=printed,path=" + filepath.Join(work, "printed"), "-device", "virtserialport,chardev=printed,name=printed",
		"-chardev", "file,id=status,path=" + filepath.Join(work, "status"), "-device", "virtserialport,chardev=status,name=status",
	}
}

func (h Host) makeDisks(work string) (args []string, err error) {
	for i, size := range h.DiskBytes {
		path := filepath.Join(work, fmt.Sprintf("disk%d", i))
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return nil, fmt.Errorf("make a disk: %w", err)
		}
		if err := os.Truncate(path, size); err != nil {
			return nil, fmt.Errorf("make a disk: %w", err)
		}
		args = append(args, "-drive", "if=virtio,format=raw,cache=unsafe,discard=unmap,file="+path)
	}
	return args, nil
}

// boot runs the machine to its end, and reads what it left.
func (h Host) boot(ctx context.Context, work string, progress io.Writer, args []string) (HostResult, error) {
	begun := time.Now()
	followed := make(chan struct{})
	following, stop := context.WithCancel(context.Background())
	go func() {
		defer close(followed)
		follow(following, filepath.Join(work, "printed"), progress)
	}()
	_, err := plugins.RunProgram(ctx, h.timeout(), nil, "qemu-system-x86_64", args...) // ends with this process
	stop()
	<-followed
	printed, _ := readStart(filepath.Join(work, "printed"), hostPrintedMax)
	console, _ := readStart(filepath.Join(work, "console"), hostPrintedMax)
	status, _ := readStart(filepath.Join(work, "status"), hostPrintedMax)
	result := HostResult{Printed: printed, Console: strings.ReplaceAll(console, "\r", ""), Status: -1}
	words := strings.Fields(status)
	switch {
	case ctx.Err() != nil:
		err = fmt.Errorf("the host did not end within %v; it %s", time.Since(begun).Round(time.Second), reached(words))
	case err != nil:
		err = fmt.Errorf("the host did not run: %w", err)
	case len(words) != 3 || words[1] != "exit":
		err = fmt.Errorf("the host ended without a status; it %s", reached(words))
	default:
		_, err = fmt.Sscan(words[2], &result.Status)
	}
	if err != nil {
		err = fmt.Errorf("%w; the last of its console:\n%s", err, result.Console[max(0, len(result.Console)-hostConsoleMax):])
	}
	return result, err
}

// reached says how far a machine got by what it wrote about itself.
func reached(status []string) string {
	if slices.Contains(status, "started") {
		return "had started its program"
	}
	return "had not come to start its program"
}

func readStart(path string, limit int64) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	raw, err := io.ReadAll(io.LimitReader(f, limit))
	return string(raw), err
}

// followEvery is how often a file that grows is looked at.
const followEvery = 100 * time.Millisecond

// follow copies a file that grows to w, until ctx ends.
func follow(ctx context.Context, path string, w io.Writer) {
	if w == nil {
		return
	}
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	var f *os.File
	for {
		if f == nil {
			f, _ = os.Open(path)
		}
		if f != nil {
			if _, err := io.Copy(w, f); err != nil {
				break
			}
		}
		if ctx.Err() != nil {
			break
		}
		select {
		case <-ctx.Done(): // once more: it may have grown since
		case <-tick.C:
		}
	}
	if f != nil {
		_ = f.Close()
	}
}

// base is Debian's kernel with its modules and busybox, unpacked.
type base struct {
	kernel, busybox string
	modules         moduleTree
	builtin         map[string]bool // modules that are part of the kernel
}

// debianBase unpacks the packages into the user's cache directory, or finds
// them there.
func debianBase(ctx context.Context) (base, error) {
	root, err := unpackedOnce(ctx, "host", unpackDebian)
	if err != nil {
		return base{}, fmt.Errorf("have Debian's kernel: %w", err)
	}
	b, err := findBase(root)
	if err != nil {
		return base{}, fmt.Errorf("%w; remove %s to have it made anew", err, root)
	}
	return b, nil
}

// unpackedOnce is where packages lie unpacked in the user's cache directory,
// under a name. Several processes may ask for it at once.
func unpackedOnce(ctx context.Context, name string, unpack func(ctx context.Context, work string) (string, error)) (string, error) {
	dir := cached(name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("make the directory of packages: %w", err)
	}
	unlock, err := lockFile(filepath.Join(dir, "lock"))
	if err != nil {
		return "", err
	}
	defer unlock()
	root := filepath.Join(dir, "root")
	if _, err := os.Stat(root); err == nil {
		return root, nil
	}
	work, err := os.MkdirTemp(dir, "work-")
	if err != nil {
		return "", fmt.Errorf("make the directory of packages: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	unpacked, err := unpack(ctx, work)
	if err != nil {
		return "", fmt.Errorf("unpack packages: %w", err)
	}
	if err := os.Rename(unpacked, root); err != nil {
		return "", fmt.Errorf("keep packages: %w", err)
	}
	return root, nil
}

func findBase(root string) (b base, err error) {
	kernels, err := filepath.Glob(filepath.Join(root, "boot", "vmlinuz-*"))
	if err != nil || len(kernels) != 1 {
		return b, fmt.Errorf("the kernel package holds %d kernels", len(kernels))
	}
	b.kernel = kernels[0]
	for _, dir := range []string{"bin", "usr/bin"} { // the second where / and /usr are merged
		if path := filepath.Join(root, dir, "busybox"); b.busybox == "" {
			if _, err := os.Stat(path); err == nil {
				b.busybox = path
			}
		}
	}
	if b.busybox == "" {
		return b, errors.New("the package of busybox holds no busybox")
	}
	if b.modules, err = findModules(root); err != nil {
		return b, err
	}
	lists, err := filepath.Glob(filepath.Join(root, "lib/modules/*/modules.builtin"))
	if err != nil || len(lists) != 1 {
		return b, fmt.Errorf("the kernel package holds %d lists of modules that are built in", len(lists))
	}
	raw, err := os.ReadFile(lists[0])
	if err != nil {
		return b, err
	}
	b.builtin = map[string]bool{}
	for line := range strings.Lines(string(raw)) {
		b.builtin[moduleName(strings.TrimSuffix(filepath.Base(strings.TrimSpace(line)), ".ko"))] = true
	}
	return b, nil
}
