package plugins

import (
	"context"

	"github.com/debvisor/debvisor/api"
)

// Adopter takes over domains that others made.
type Adopter interface {
	// ForeignGuest describes the domain of that name or UUID which carries no mark
	// of any cluster, and touches nothing; else CodeNotFound, or CodeConflict for one
	// with a mark.
	ForeignGuest(ctx context.Context, domain string) (ForeignGuest, error)

	// Adopt gives the domain spec.ID, which executes or not, the mark of spec, and
	// the definition of spec for its next start. Each disk of spec must be a file
	// that the domain has. The guest goes on undisturbed. A domain with the mark is
	// no error, one with another gen CodeConflict, none CodeNotFound, one that
	// nobody could adopt any more CodeConflict. After a failure the domain is as it
	// was, or only its definition is new; the call is to be repeated.
	Adopt(ctx context.Context, spec DomainSpec) error
}

// ForeignGuest is a domain of others as a VM would describe it.
type ForeignGuest struct {
	ID       string // UUID
	Name     string
	Running  bool
	VM       api.VM   // without name, tenant, networks, volumes and images
	Files    []Source // of VM.Disks, in their order; paths without symbolic links
	Bridges  []string // of VM.NICs, in their order
	Boot     BootSpec // files of a direct kernel boot, for which VM.Boot is not nil
	Refusals []*api.Error
	Changes  []string // what the guest will have otherwise from its next start on

	Hardware api.GuestHardware // as in Domain
}

// Linker gives files that are there already another name in a pool.
type Linker interface {
	// LinkableVolume tells what LinkVolume would make of a file, and changes
	// nothing. CodeConflict says why it cannot: another file system, a symbolic
	// link, a backing or data file, snapshots within, another format.
	LinkableVolume(ctx context.Context, pool PoolSpec, file Source) (LinkableVolume, error)

	// LinkVolume makes the file the volume of that ID, without copying it, while a
	// guest may write to it. It keeps its former name. A volume of that ID which is
	// the same file is found, another one is CodeConflict.
	LinkVolume(ctx context.Context, pool PoolSpec, id string, file Source) (Stored, error)
}

// LinkableVolume is a file that could become a volume.
type LinkableVolume struct {
	SizeBytes int64 // virtual
	UsedBytes int64
	Inside    bool // the file lies below the pool's directory
}
