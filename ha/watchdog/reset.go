package watchdog

import (
	"path/filepath"
	"time"
)

// timer describes how a driver's timeout relates to the reset of the host.
type timer struct {
	expiries   int // until the reset
	minSeconds int // the shortest timeout that the driver accepts
}

// timerOf returns the timer of the driver with this identity; sys is its directory in sysfs.
//
// Intel's TCO timer resets the host at its second expiry, unless the firmware reacts to the first. Linux's iTCO_wdt.c
// halves the timeout for TCO version 1 only, and refuses fewer than four ticks: of 1 s in version 3, otherwise of 0.6 s.
// Older kernels do not show the version, so an unknown one counts twice.
func timerOf(identity, sys string) timer {
	if identity != "iTCO_wdt" {
		return timer{expiries: 1, minSeconds: 1}
	}
	switch attribute(sys, "fw_version") {
	case "1":
		return timer{expiries: 1, minSeconds: 5}
	case "3":
		return timer{expiries: 2, minSeconds: 4}
	}
	return timer{expiries: 2, minSeconds: 3}
}

// seconds returns the longest timeout that resets the host within reset, or else the shortest one that the driver accepts.
func (t timer) seconds(reset time.Duration) int {
	const most = 1 << 16
	return max(int(min(reset/time.Second, most))/t.expiries, t.minSeconds)
}

// reset returns the time from the last pet to the reset for a timeout.
func (t timer) reset(seconds int) time.Duration {
	return time.Duration(seconds*t.expiries) * time.Second
}

// Properties are the facts about a watchdog that are known without opening it.
type Properties struct {
	Reset    time.Duration // the expected Device.Timeout; the driver may still round it up
	Nowayout bool          // it cannot be disarmed once it is open
}

// Inspect describes a device that Find returned, as if it were opened with this Config.Timeout. It opens no device.
func Inspect(device string, timeout time.Duration) Properties {
	return places{sys: sysDir}.inspect(device, timeout)
}

func (at places) inspect(device string, timeout time.Duration) Properties {
	sys := filepath.Join(at.sys, filepath.Base(device))
	t := timerOf(attribute(sys, "identity"), sys)
	return Properties{Reset: t.reset(t.seconds(timeout)), Nowayout: nowayout(sys)}
}
