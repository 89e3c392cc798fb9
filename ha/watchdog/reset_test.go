package watchdog_test

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/ha/watchdog"
)

func TestITCOResetsAtItsSecondExpiry(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		version                     string
		shortest, asked, set, reset int // seconds
	}{
		"default profile":       {"6", 3, 3, 3, 6},
		"slow profile":          {"6", 3, 10, 5, 10},
		"odd timeout":           {"4", 3, 7, 3, 6},
		"unknown version":       {"", 3, 10, 5, 10},
		"version 3":             {"3", 4, 3, 4, 8},
		"version 1 compensates": {"1", 5, 10, 10, 10},
		"version 1, too short":  {"1", 5, 3, 5, 5},
	} {
		sys := shown(t, "0", "iTCO_wdt")
		setAttribute(t, sys, "fw_version", c.version)
		d := &watchdog.Driver{Identity: "iTCO_wdt", Options: unix.WDIOF_MAGICCLOSE, Seconds: 30, Shortest: c.shortest, Most: 614}
		asked, want := time.Duration(c.asked)*time.Second, time.Duration(c.reset)*time.Second
		w, err := watchdog.OpenAt(sys, watchdog.Config{Timeout: asked}, func(string) (*watchdog.Driver, error) { return d, nil })
		if err != nil {
			t.Fatal(err)
		}
		if d.Seconds != c.set || w.Timeout() != want {
			t.Errorf("%s: set to %d s and counted as %s; want %d s and %s", name, d.Seconds, w.Timeout(), c.set, want)
		}
		if got := watchdog.InspectAt(sys, "/dev/watchdog0", asked); got != (watchdog.Properties{Reset: want}) {
			t.Errorf("%s: predicted %+v, want %s", name, got, want)
		}
	}
}

func TestInspectReportsNowayout(t *testing.T) {
	t.Parallel()
	got := watchdog.InspectAt(shown(t, "1", hard), "/dev/watchdog0", 3*time.Second)
	if got != (watchdog.Properties{Reset: 3 * time.Second, Nowayout: true}) {
		t.Errorf("got %+v", got)
	}
}
