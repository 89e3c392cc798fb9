package plugins

import "context"

// Pauser pauses and resumes guests for users. Both methods return CodeConflict unless the guest is running or paused with
// that generation, and for a Guarded guest, which only its supervisor may pause and resume.
type Pauser interface {
	// PauseGuest stops the vCPUs. Snapshots, backups and disk moves leave the guest paused.
	PauseGuest(ctx context.Context, id string, gen uint64) error

	// ResumeGuest ends a pause by PauseGuest or by an administrator of the host. A guest that is paused for another reason,
	// such as a migration or an I/O error, is CodeConflict.
	ResumeGuest(ctx context.Context, id string, gen uint64) error
}
