package plugins

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// Pauser pauses and resumes guests for users. Both methods return CodeConflict unless the guest is running or paused with
// that generation, and for a Guarded guest, which only its supervisor may pause and resume.
type Pauser interface {
	// PauseGuest stops the vCPUs. Snapshots, backups and disk moves leave the guest paused.
	PauseGuest(ctx context.Context, id string, gen uint64) error

	// ResumeGuest ends a pause by PauseGuest or by an administrator of the host. A guest that is paused for another reason,
	// such as a migration or an I/O error, is CodeConflict.
	ResumeGuest(ctx context.Context, id string, gen uint64) error
}

// ReasonSleeping is the Domain.Reason of a paused guest that has suspended itself to RAM.
const ReasonSleeping = "sleeping"

// Waker is a hypervisor whose guests can sleep. Its Stop wakes a guest before it asks for a shutdown.
type Waker interface {
	// WakeGuest wakes a sleeping guest, also a Guarded one, and leaves any other active guest as it is. It returns CodeConflict
	// unless the guest is running or paused with that generation.
	WakeGuest(ctx context.Context, id string, gen uint64) error
}

// MaySleep reports whether the guest is offered the ACPI states S3 and S4.
func (s *DomainSpec) MaySleep() bool {
	return !s.Windows && s.HardwareVersion < api.HardwareVersionStable
}
