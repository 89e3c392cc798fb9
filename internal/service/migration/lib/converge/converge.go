// Package converge decides how a live migration catches up with a busy guest, and when it gives up.
package converge

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
)

// The share of their time that throttled vCPUs lose, in percent. QEMU takes one step after every two passes that do not
// halve the changed memory. Its own default of nine steps would copy a large guest twice as often.
const (
	ThrottleFirst = 30
	ThrottleStep  = 20
	ThrottleMax   = 99
)

// ForMaintenance returns the arguments of a migration that the cluster starts itself.
func ForMaintenance(settings api.Config, vm *api.VM, args api.MigrateArgs) api.MigrateArgs {
	args.AutoConverge = settings.MigrationThrottle != api.ThrottleNever && vm.Supports(api.CapMigrationTuning)
	return args
}

// Throttles reports whether a migration may slow its guest down.
func Throttles(settings api.Config, args api.MigrateArgs) bool {
	return args.AutoConverge || settings.MigrationThrottle == api.ThrottleAlways
}

// DowntimeLimit is the longest pause that a migration aims at.
func DowntimeLimit(settings api.Config, args api.MigrateArgs) time.Duration {
	requested := time.Duration(args.DowntimeLimitMS) * time.Millisecond
	return cmp.Or(requested, settings.MigrationDowntimeLimit, api.DowntimeLimitMSDefault*time.Millisecond)
}

// MustPause reports whether a guest must be paused while its memory is copied. Before version 9.0 (commit 03bfc2188f06), QEMU
// misses some writes of an emulated CPU, so the guest would arrive with corrupt memory.
func MustPause(emulated bool, qemuMajor uint64) bool {
	return emulated && qemuMajor < 9
}
