package host

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/plugins"
)

const (
	simulateTimeout = 5 * time.Minute
	simulateEvery   = time.Hour // although neither the lists nor the packages have changed, because apt's settings may have
)

// SimulateUpgrade asks apt what an upgrade would install. It changes no package, and uses no network.
func SimulateUpgrade(ctx context.Context, output io.Writer) error {
	return plugins.StreamProgram(ctx, simulateTimeout, output, "/usr/bin/apt-get", "--simulate", "--quiet", "dist-upgrade")
}

// ReadPolicy asks apt for the installed and the available versions of debvisor. It uses no network.
func ReadPolicy(ctx context.Context) ([]byte, error) {
	return plugins.RunProgram(ctx, simulateTimeout, nil, "/usr/bin/apt-cache", "policy", "debvisor")
}

// BootTime is when this host booted.
func BootTime() time.Time {
	var uptime unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime) // every supported kernel has this clock
	return time.Now().Add(-time.Duration(uptime.Nano()))
}

// Status implements System.
func (d *Debian) Status(ctx context.Context) api.PackageStatus {
	if !d.Systemd || d.changed("usr/bin/apt-get").IsZero() {
		const reason = "updates require a host with apt and systemd"
		return api.PackageStatus{Error: reason, Unsupported: reason}
	}
	inputs := fmt.Sprint(d.changed("var/lib/dpkg/status"), d.changed("var/lib/apt/lists"), d.listsTime())
	if inputs != d.inputs || time.Since(d.computedAt) > simulateEvery {
		d.status = d.pending(ctx)
		d.status.Release = d.release(ctx)
		d.inputs = inputs
		d.computedAt = time.Now()
	}
	status := d.status
	status.BootID = strings.TrimSpace(d.read("proc/sys/kernel/random/boot_id"))
	status.RebootReason = d.rebootReason()
	if d.Runner == nil {
		status.Unsupported = "host commands are off; as root on that host, set host_commands = true in /etc/debvisor/agent.hcl, " +
			"and run systemctl restart debvisor"
	}
	return status
}

func (d *Debian) pending(ctx context.Context) api.PackageStatus {
	status := api.PackageStatus{ListsAt: d.listsTime()}
	if status.ListsAt.IsZero() {
		status.Error = "apt has no package lists; check its sources, and run: apt-get update"
		return status
	}
	var output strings.Builder
	if err := d.Simulate(ctx, &output); err != nil {
		status.Error = "apt cannot list the pending updates" + aptError(plugins.Complaint(err))
		return status
	}
	setPackages(&status, ParsePending(output.String()))
	return status
}

func (d *Debian) release(ctx context.Context) api.ReleaseStatus {
	if d.Policy == nil {
		return api.ReleaseStatus{}
	}
	output, err := d.Policy(ctx)
	if err != nil {
		return api.ReleaseStatus{Running: d.Release, Problem: "apt cannot list the versions of debvisor" + aptError(plugins.Complaint(err))}
	}
	return ParsePolicy(string(output), d.Release)
}

// listsTime is when apt last stored a package list, or recorded that its lists are current; zero: it has none. The time of the
// directory would also advance with a refresh that fails.
func (d *Debian) listsTime() time.Time {
	const lists = "var/lib/apt/lists/"
	if d.changed(lists + "*Packages*").IsZero() {
		return time.Time{}
	}
	return d.changed(lists+"*Packages*", lists+"*Release", "var/lib/apt/periodic/update-stamp", "var/lib/apt/periodic/update-success-stamp")
}

// rebootReason also looks at /boot, because Debian's kernels create /run/reboot-required only if unattended-upgrades is installed.
func (d *Debian) rebootReason() string {
	packages := slices.Compact(slices.Sorted(strings.FieldsSeq(d.read("run/reboot-required.pkgs"))))
	required := !d.changed("run/reboot-required").IsZero()
	switch {
	case required && len(packages) > 0:
		return "required by " + service.FirstOf(packages)
	case required:
		return "/run/reboot-required exists"
	case d.changed("boot/vmlinuz-*").After(d.BootedAt()):
		return "a kernel was installed after the last boot"
	case d.changed("lib/firmware/intel-ucode/*", "lib/firmware/amd-ucode/*").After(d.BootedAt()):
		return "CPU microcode was installed after the last boot"
	case d.changed("boot/xen-*").After(d.BootedAt()):
		return "Xen was installed after the last boot"
	}
	return ""
}

// read returns nothing for a file that cannot be read.
func (d *Debian) read(name string) string {
	raw, _ := os.ReadFile(filepath.Join(d.Root, name)) // #nosec G304 -- fixed names
	return string(raw)
}

// changed is the latest ctime of the matching files; zero: there are none. apt and dpkg set the mtime to that of the archive.
func (d *Debian) changed(patterns ...string) (latest time.Time) {
	for _, pattern := range patterns {
		names, _ := filepath.Glob(filepath.Join(d.Root, pattern)) // the patterns are valid
		for _, name := range names {
			var stat unix.Stat_t
			if unix.Lstat(name, &stat) == nil && time.Unix(stat.Ctim.Unix()).After(latest) {
				latest = time.Unix(stat.Ctim.Unix()).UTC()
			}
		}
	}
	return latest
}
