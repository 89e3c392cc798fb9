package host

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
	"github.com/debvisor/debvisor/plugins"
)

// bootGrowthPercent is how much larger than the installed ones a new kernel and initramfs may be.
const bootGrowthPercent = 10

// kernelPackage does not match metapackages such as linux-image-amd64.
var kernelPackage = lazy.Regexp(`^linux-image-\d`)

// checkBootSpace fails an update before the drain if dpkg would run out of space in /boot afterwards.
func (d *Debian) checkBootSpace(ctx context.Context) error {
	if d.largestInBoot("vmlinuz-*") == 0 { // e.g. a container
		return nil
	}
	var output strings.Builder
	if err := d.Simulate(ctx, &output); err != nil {
		return fmt.Errorf("apt cannot list the pending updates%s", aptError(plugins.Complaint(err)))
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(filepath.Join(d.Root, "boot"), &stat); err != nil {
		return fmt.Errorf("measure /boot: %w", err)
	}
	free := int64(stat.Bfree) * stat.Bsize // dpkg may also use the blocks that are reserved for root
	if needed := d.bootBytes(ParsePending(output.String())); free < needed {
		return fmt.Errorf("/boot has %d MiB free, and the update needs about %d MiB; remove old kernels on the host with: apt autoremove",
			free/api.MiB, needed/api.MiB+1)
	}
	return nil
}

// bootBytes estimates the space for an upgrade. Many packages rebuild the initramfs, which is written beside the old one.
func (d *Debian) bootBytes(pending []api.PendingPackage) int64 {
	if len(pending) == 0 {
		return 0
	}
	initramfs := d.largestInBoot("initrd.img-*")
	var kernels int64
	for _, p := range pending {
		if kernelPackage().MatchString(p.Name) && !strings.HasSuffix(p.Name, "-dbg") {
			kernels += d.largestInBoot("vmlinuz-*") + initramfs
		}
	}
	return max(kernels, initramfs) * (100 + bootGrowthPercent) / 100
}

func (d *Debian) largestInBoot(pattern string) (bytes int64) {
	names, _ := filepath.Glob(filepath.Join(d.Root, "boot", pattern)) // the patterns are valid
	for _, name := range names {
		if info, err := os.Stat(name); err == nil {
			bytes = max(bytes, info.Size())
		}
	}
	return bytes
}
