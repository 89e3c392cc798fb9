// Package watchdog opens the device that resets this host unless it is petted
// (https://docs.kernel.org/watchdog/watchdog-api.html). Once it is open, only Disarm
// stops it: a process that ends, in whatever way, does not.
package watchdog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Config says which device to open, and how.
type Config struct {
	Device  string        // as /dev/watchdog0; empty: the first that there is
	Soft    bool          // one that the kernel only imitates counts as well: it does not bite when the kernel is locked up
	Timeout time.Duration // after the last pet; the device may round it
}

const (
	sysDir      = "/sys/class/watchdog"
	devDir      = "/dev"
	softName    = "Software Watchdog"
	restTimeout = 10 * time.Minute // for a host without guests to shut down
	restStep    = 2                // a device that cannot wait so long is asked for so many times less
)

// driver is what a watchdog's driver can do.
type driver interface {
	info() (options uint32, identity string, err error)
	setTimeout(seconds int) error
	timeout() (seconds int, err error)
	ping() error
	magicClose() error
	io.Closer
}

// places are where the kernel shows watchdogs, and how one is opened.
type places struct {
	sys, dev string
	open     func(path string) (driver, error)
}

// Device is an open watchdog.
type Device struct {
	driver  driver
	name    string
	sys     string // its directory in sysfs
	timeout time.Duration
}

// Open opens the watchdog, which begins to watch. An error says why the host has
// none that could be relied on. One that watches all the same is returned beside it:
// it resets the host unless it is petted.
func Open(c Config) (*Device, error) { return open(places{sysDir, devDir, openDevice}, c) }

// Find tells which device Open would open, and opens none: once it is open it bites.
func Find(c Config) (string, error) { return places{sys: sysDir, dev: devDir}.choose(c) }

func open(at places, c Config) (*Device, error) {
	path, err := at.choose(c)
	if err != nil {
		return nil, err
	}
	sys := filepath.Join(at.sys, filepath.Base(path))
	d, err := at.open(path)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%s is in use by another program; set RuntimeWatchdogSec=off for systemd, or stop that program", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	w := &Device{driver: d, name: path, sys: sys}
	options, identity, err := d.info()
	if err != nil {
		return w, fmt.Errorf("identify %s: %w", path, err)
	}
	// A driver with magic close survives a crash without nowayout, and can still be disarmed.
	if options&unix.WDIOF_MAGICCLOSE == 0 && !setNowayout(sys) {
		return nil, errors.Join(fmt.Errorf("%s is disabled when its process exits; load its module with nowayout=1", path), d.Close())
	}
	if identity == softName {
		w.name += " (soft)"
	}
	return w, w.set(c.Timeout, timerOf(identity, sys))
}

// choose finds the device. One that the kernel imitates is taken last.
func (at places) choose(c Config) (string, error) {
	entries, err := os.ReadDir(at.sys)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("list watchdogs: %w", err)
	}
	var hard, soft []string
	for _, e := range entries {
		if attribute(filepath.Join(at.sys, e.Name()), "identity") == softName {
			soft = append(soft, e.Name())
		} else {
			hard = append(hard, e.Name())
		}
	}
	slices.Sort(hard)
	all := append(hard, soft...)
	name := filepath.Base(c.Device)
	switch {
	case len(all) == 0:
		return "", errors.New("this host has no watchdog device; enable it in the firmware or load its module, e.g. iTCO_wdt or " +
			"sp5100_tco (ipmi_watchdog is not supported)")
	case c.Device == "":
		name = all[0]
	case name == "watchdog": // the old name of the first
		name = "watchdog0"
	}
	switch {
	case !slices.Contains(all, name):
		return "", fmt.Errorf("%s is not a watchdog on this host; available: %s", c.Device, strings.Join(all, ", "))
	case slices.Contains(soft, name) && !c.Soft:
		return "", fmt.Errorf("%s is a software watchdog, which does not fire if the kernel hangs; set soft = true to use it anyway", name)
	}
	return filepath.Join(at.dev, name), nil
}

func attribute(dir, name string) string {
	raw, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}

// set sets the timeout, and reads back what it became.
func (w *Device) set(timeout time.Duration, t timer) error {
	// One that cannot be set may have a good one by itself.
	setErr := w.driver.setTimeout(t.seconds(timeout))
	now, err := w.driver.timeout()
	if err != nil || now <= 0 {
		return fmt.Errorf("%s does not report its timeout: %w", w.name, cmp.Or(err, setErr, errors.New("it reports "+strconv.Itoa(now))))
	}
	w.timeout = t.reset(now)
	return w.Pet()
}

// Name is the device, and whether the kernel imitates it.
func (w *Device) Name() string { return w.name }

// Timeout is how long after the last pet the host is reset, as it was read back.
// For a timer that resets at its second expiry, it is twice the driver's timeout.
func (w *Device) Timeout() time.Duration { return w.timeout }

// Pet puts the reset off.
func (w *Device) Pet() error {
	if err := w.driver.ping(); err != nil {
		return fmt.Errorf("send keepalive to %s: %w", w.name, err)
	}
	return nil
}

// Rest gives a host that has no guest to watch over the time to shut down. The
// device goes on to watch, as patiently as it can.
func (w *Device) Rest() error {
	for timeout := restTimeout; timeout > max(w.timeout, time.Second); timeout /= restStep {
		if w.driver.setTimeout(int(timeout/time.Second)) == nil {
			break
		}
	}
	return w.Pet()
}

// file is a watchdog's device file. Only magicClose writes the letter V that stops it.
type file struct{ *os.File }

func openDevice(path string) (driver, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	return file{f}, nil
}

func (f file) info() (options uint32, identity string, err error) {
	info, err := unix.IoctlGetWatchdogInfo(int(f.Fd()))
	if err != nil {
		return 0, "", err
	}
	return info.Options, unix.ByteSliceToString(info.Identity[:]), nil
}

func (f file) setTimeout(seconds int) error {
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.WDIOC_SETTIMEOUT, seconds)
}

func (f file) timeout() (int, error) { return unix.IoctlGetInt(int(f.Fd()), unix.WDIOC_GETTIMEOUT) }

func (f file) ping() error { return unix.IoctlWatchdogKeepalive(int(f.Fd())) }
