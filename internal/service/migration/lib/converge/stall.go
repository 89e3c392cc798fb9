package converge

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// The error of a stalled migration is a conflict with one of these fields of api.MigrateArgs.
const (
	memoryField = "downtime_limit_ms"
	disksField  = "copy_storage"
)

// downtimeMargin is the factor between the measured pause and the advised limit, because the rates vary.
const downtimeMargin = 1.5

// Stall is a copy that does not converge. A hypervisor returns it after it has aborted the migration.
type Stall struct {
	Disks           bool  // the copy is of the disks, not of the memory
	RemainingBytes  int64 // at the start of each pass
	BytesPerSecond  int64
	ThrottlePercent int
}

// Error implements error.
func (s *Stall) Error() string {
	subject := "memory"
	if s.Disks {
		subject = "disks"
	}
	text := fmt.Sprintf("the guest changes its %s faster than the migration copies (%s/s)",
		subject, api.FormatSize(s.BytesPerSecond))
	if s.ThrottlePercent > 0 {
		text += fmt.Sprintf(", although it was throttled by %d%%", s.ThrottlePercent)
	}
	if s.RemainingBytes > 0 {
		text += fmt.Sprintf(": %s remain after each pass", api.FormatSize(s.RemainingBytes))
	}
	return text
}

// Explain turns a Stall into a final error with the next command. It returns any other error unchanged.
func Explain(err error, vm *api.VM, args api.MigrateArgs, limit time.Duration) error {
	stall, stalled := errors.AsType[*Stall](err)
	if !stalled {
		return err
	}
	name := vm.Name
	if vm.Tenant != api.DefaultTenant {
		name += " --tenant " + vm.Tenant
	}
	migrate := "debvisor vm migrate " + name + " --auto-converge"
	if args.Node != "" {
		migrate += " --to " + args.Node
	}
	if args.CopyStorage {
		migrate += " --copy-storage"
	}
	e := api.Errorf(api.CodeConflict, "%v", stall).On(api.KindVM, api.Key(vm.Tenant, vm.Name))
	e.Field = memoryField
	if stall.Disks {
		e.Field = disksField
	}
	pause := max(float64(stall.RemainingBytes)/float64(stall.BytesPerSecond), limit.Seconds())
	seconds := int64(math.Ceil(downtimeMargin * pause))
	switch {
	case args.BandwidthBytesMax > 0 && stall.Disks:
		return e.Do("retry without the bandwidth limit: %s", migrate)
	case !stall.Disks && stall.ThrottlePercent == 0:
		return e.Do("allow throttling: %s", migrate)
	case !stall.Disks && seconds*1000 <= api.DowntimeLimitMSMax:
		return e.Do("allow a longer pause than %v: %s --downtime-limit %ds", limit, migrate, seconds)
	}
	return e.Do("retry when the guest is less busy, or migrate it offline[[ after: %s]]", cmdline.New("vm stop %s", vm.Name).For(vm))
}

// Stalled reports whether the error of a task is from Explain. Another try would only slow the guest down again.
func Stalled(e *api.Error) bool {
	return e != nil && e.Code == api.CodeConflict && (e.Field == memoryField || e.Field == disksField)
}
