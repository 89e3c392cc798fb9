package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/ha/guardian"
	"github.com/debvisor/debvisor/ha/simdog"
	"github.com/debvisor/debvisor/ha/timing"
	"github.com/debvisor/debvisor/ha/watchdog"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// watchdogConfig is what resets a host with real guests when its supervisor does
// not answer for them any more.
type watchdogConfig struct {
	Device    string `hcl:"device,optional"`    // as /dev/watchdog0; empty: the first that there is
	Soft      bool   `hcl:"soft,optional"`      // one that the kernel imitates counts as well
	Simulated string `hcl:"simulated,optional"` // as "3s": no device, for labs; Ends ends instead of the machine
	Ends      string `hcl:"ends,optional"`      // control group that has every process of the simulated machine
}

func (c *watchdogConfig) validate() error {
	if c == nil {
		return nil
	}
	if c.Device != "" && !filepath.IsAbs(c.Device) {
		return api.Invalid("watchdog.device", "is %q", c.Device).Allow("an absolute path, as /dev/watchdog0")
	}
	if (c.Simulated == "") != (c.Ends == "") {
		return api.Invalid("watchdog.simulated", "and ends go together, and one of them is missing").Allow("both, or neither")
	}
	if c.Simulated == "" {
		return nil
	}
	if !filepath.IsAbs(c.Ends) || filepath.Dir(c.Ends) == "/" {
		return api.Invalid("watchdog.ends", "is %q", c.Ends).Allow("the absolute directory of a control group")
	}
	timeout, err := time.ParseDuration(c.Simulated)
	if err != nil {
		return api.Invalid("watchdog.simulated", "is %q", c.Simulated).Allow(`a duration, as "3s"`)
	}
	return checkSimulated("watchdog.simulated", timeout)
}

// simulatedWatchdog reports whether no device resets this host, but a process that ends
// its others.
func (c *nodeConfig) simulatedWatchdog() bool { return c.Watchdog == nil || c.Watchdog.Simulated != "" }

// checkSimulated refuses a time that no simulated watchdog has.
func checkSimulated(field string, timeout time.Duration) error {
	if timeout < simdog.TimeoutMin || timeout > simdog.TimeoutMax {
		return api.Invalid(field, "is %s", timeout).Allow("%s to %s", simdog.TimeoutMin, simdog.TimeoutMax)
	}
	return nil
}

// supervisorSettings are what the supervisor is told.
func (c *nodeConfig) supervisorSettings() (s guardian.Settings, err error) {
	s.Dir = c.RunDir
	if s.Times, _, err = c.times(); err != nil {
		return s, err
	}
	w := c.Watchdog
	if !c.simulatedWatchdog() {
		s.Device, s.Soft = w.Device, w.Soft
		return s, nil
	}
	if w == nil {
		s.Simulated, err = time.ParseDuration(c.Sim.Watchdog)
		return s, err
	}
	s.Ends = w.Ends
	s.Simulated, err = time.ParseDuration(w.Simulated)
	return s, err
}

// simWatchdogCommand is the watchdog of a simulated host. It is for the supervisor
// alone.
func simWatchdogCommand() *cobra.Command {
	return &cobra.Command{
		Use: simWatchdogWord + " GROUP DIR TIMEOUT", Hidden: true, Short: "Be the watchdog of a simulated host",
		Example: "  debvisor " + simWatchdogWord + ` "" /run/debvisor 3s`,
		Args:    exactly("GROUP", "DIR", "TIMEOUT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			timeout, err := time.ParseDuration(args[2])
			if err != nil {
				return usage(cmd, "%q is no duration", args[2])
			}
			return guardian.Watch(context.WithoutCancel(cmd.Context()), os.Stdout, args[0], args[1], timeout)
		},
	}
}

// checkFailover tells whether VMs of this host can start elsewhere by themselves
// when it is lost. The agent says for good when it registers. find is watchdog.Find.
func checkFailover(c *nodeConfig, find func(watchdog.Config) (string, error)) check {
	const by = "when this host is lost, an operator moves its VMs: "
	out := check{Name: "failover", State: checkWarning}
	w := c.Watchdog
	if w == nil {
		out.State, out.Detail = checkSkipped, by+"the agent's configuration has no block watchdog"
		if name, err := find(watchdog.Config{}); err != nil {
			out.Next = "only if that is to change: " + err.Error()
		} else {
			out.Next = fmt.Sprintf("this host has %s: add watchdog {} to the configuration, and VMs with ha start elsewhere when it is lost (unproven on hardware)", name)
		}
		return out
	}
	name, err := w.Ends, error(nil)
	if w.Simulated == "" {
		name, err = find(watchdog.Config{Device: w.Device, Soft: w.Soft})
	}
	if err != nil {
		out.Detail, out.Next = by+"no watchdog that can be relied on", err.Error()
		return out
	}
	if why := libvirt.Unguarded(filepath.Join(c.RunDir, dirLease)); why != "" {
		out.Detail, out.Next = by+"its guests cannot be put under a lease", why
		return out
	}
	times, profile, err := c.times()
	if err != nil {
		out.Detail, out.Next = by+"its times are not safe", err.Error()
		return out
	}
	out.State = checkOK
	out.Detail = fmt.Sprintf("VMs with ha = \"lease\" start elsewhere when nothing was heard of this host for %s (%s), with debvisor supervisor beside the agent; watchdog %s; unproven on hardware",
		times.Expiry, profileText(profile), name)
	if why := times.Warning(); why != "" {
		out.State, out.Next = checkWarning, why
	}
	if w.Simulated != "" {
		return out
	}
	return checkWatchdogDevice(out, name, watchdog.Inspect(name, times.Watchdog), times)
}

// checkWatchdogDevice turns the failover check into a warning if the device resets the host too late for these times, or
// cannot be disarmed.
func checkWatchdogDevice(out check, name string, device watchdog.Properties, times timing.Times) check {
	switch {
	case device.Reset > times.WatchdogMax():
		out.State, out.Next = checkWarning, timing.Advice(device.Reset)
		out.Detail = fmt.Sprintf("failover is disabled or unsafe: %s needs up to %s to reset this host, and the settings allow %s",
			name, device.Reset, times.Watchdog)
	case device.Nowayout:
		out.State = checkWarning
		out.Detail += "; stopping debvisor-supervisor resets this host, because the watchdog has nowayout set"
		out.Next = cmp.Or(out.Next, "remove any nowayout=1 option from the watchdog's kernel module, then reboot")
	}
	return out
}
