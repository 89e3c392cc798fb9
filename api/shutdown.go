package api

import (
	"cmp"
	"time"
)

// How long a guest gets to shut down.
const (
	ShutdownTimeoutDefault = time.Minute
	ShutdownTimeoutWindows = 10 * time.Minute // Windows installs updates while it shuts down
	ShutdownTimeoutMax     = 6 * time.Hour
)

// ShutdownOptions say how one request stops a guest. By default the guest is asked to shut down, and gets the VM's shutdown
// timeout for that.
type ShutdownOptions struct {
	Force bool          `json:"force,omitzero" since:"3"`    // force stop the guest immediately
	Grace time.Duration `json:"grace_ns,omitzero" since:"3"` // replaces the VM's shutdown timeout
	// after the timeout, true fails and leaves the guest running, and false force stops it; default: true, except for a rollback
	NoForce *bool `json:"no_force,omitzero" since:"3"`
}

// newRestartArgs are the ShutdownOptions that a restart did not always have. Its force needs no cluster version.
type newRestartArgs struct {
	Grace   time.Duration `json:"grace_ns,omitzero" since:"3"`
	NoForce *bool         `json:"no_force,omitzero" since:"3"`
}

// Validate reports options that are out of bounds or contradict each other.
func (o ShutdownOptions) Validate() error {
	var p problems
	checkShutdownTime(&p, "grace_ns", o.Grace)
	if o.Force && (o.Grace != 0 || o.NoForce != nil && *o.NoForce) {
		_ = p.add("force", "cannot be combined with grace_ns or no_force")
	}
	return p.err()
}

// Custom reports whether the options change the timeout, or what happens after it.
func (o ShutdownOptions) Custom() bool { return o.Grace != 0 || o.NoForce != nil }

// ForcesAfterTimeout reports whether a guest that does not shut down in time is force stopped.
func (o ShutdownOptions) ForcesAfterTimeout() bool { return o.NoForce != nil && !*o.NoForce }

// Forcing returns the options for a request whose default is to force stop the guest after the timeout.
func (o ShutdownOptions) Forcing() ShutdownOptions {
	o.NoForce = cmp.Or(o.NoForce, new(false))
	return o
}

// Timeout is how long the guest of a VM gets to shut down. The instance may be nil.
func (o ShutdownOptions) Timeout(vm *VM, i *Instance) time.Duration {
	if o.Force {
		return 0
	}
	return cmp.Or(o.Grace, vm.OwnShutdownTimeout(i), ShutdownTimeoutDefault)
}

// Describe says what happens to the running guest of a VM, as a sentence for a plan.
func (o ShutdownOptions) Describe(vm *VM, i *Instance) string {
	asked := "vm " + vm.Name + " gets " + TimeSpan(o.Timeout(vm, i)) + " to shut down"
	if o.Grace == 0 {
		asked += " (shutdown_timeout)"
	}
	switch {
	case o.Force:
		return "vm " + vm.Name + " is force stopped immediately, and loses unwritten data"
	case o.ForcesAfterTimeout():
		return asked + " before it is force stopped"
	}
	return asked + ", and keeps running if it does not"
}

// DescribePurge is ShutdownOptions.Describe for a VM that is deleted with all of its data.
func (v *VM) DescribePurge() string {
	return "vm " + v.Name + " gets a few seconds to shut down before it is force stopped, because it does not go to the trash"
}

// OwnShutdownTimeout is the timeout that the VM sets or that its operating system implies; 0: the default. The instance may be nil.
func (v *VM) OwnShutdownTimeout(i *Instance) time.Duration {
	if v.ShutdownTimeout == 0 && v.OS == OSWindows && v.NextHardwareVersion(i) >= HardwareVersionTuned {
		return ShutdownTimeoutWindows
	}
	return v.ShutdownTimeout
}

func checkShutdownTime(p *problems, field string, d time.Duration) {
	checkSpan(p, field, d, time.Second, ShutdownTimeoutMax)
}

// Executing reports whether the guest was running or paused at its node's last report. The instance may be nil.
func (i *Instance) Executing() bool {
	return i != nil && i.Owner != "" && (i.State == InstanceRunning || i.State == InstancePaused)
}
