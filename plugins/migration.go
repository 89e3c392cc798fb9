package plugins

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Migrator moves executing guests between this machine and another one with
// the same adapter. The two ends talk over streams that the caller opens
// between the nodes; they need no listener on the network and no address of
// each other.
//
// A guest is never executed by two machines: it arrives paused, and goes on only
// when Continue is called, at one end. Which end that is, is not for the
// adapters to decide.
type Migrator interface {
	// Describe tells what an executing guest uses of this machine. A guest that
	// does not run is CodeConflict; so is one with something that cannot move: the
	// error names all of it, and what else the guest uses is told beside the error.
	Describe(ctx context.Context, id string) (GuestUse, error)

	// Admit is CodeConflict, and names every reason, if this machine could not
	// execute a guest that Describe tells of on another one. It changes nothing, and
	// looks at no files and networks.
	Admit(ctx context.Context, use GuestUse) error

	// Send moves the guest and blocks until it is decided what became of it. Once
	// the guest has stopped here and has arrived, paused, it calls
	// Departure.Commit; nil means that the guest is the other machine's, and Send
	// returns nil with the guest here dead or about to be stopped for good by the
	// caller. Any other error, from Commit too, means that the guest stays: it
	// goes on executing here, or is paused until Continue. With ErrUndecided from
	// Commit it is left paused. The end of ctx gives up before Commit is called,
	// and not after it.
	Send(ctx context.Context, d Departure) error

	// Receive is the other end of Send, on its control stream. It blocks until
	// the guest has arrived, paused, with the mark that Arrival says. After an
	// error nothing of the guest executes here; a definition and files may be
	// left for Hypervisor.Remove. Files of Arrival must exist. If a domain of that ID was
	// left here, what its TPM and its firmware have stored is set aside first: see Kept.
	Receive(ctx context.Context, a Arrival, control net.Conn) error

	// Join carries another stream of a guest that Receive is receiving, until the
	// stream ends. It closes it. A guest that is not being received, or a channel
	// that it did not ask for, is CodeConflict.
	Join(ctx context.Context, id, channel string, conn net.Conn) error

	// Continue makes a paused guest execute. One that runs is no error; one with
	// another Gen, or that does not execute, is CodeConflict. It also ends what is
	// left of a Send that was not decided. A guarded guest goes on by its supervisor
	// alone: of such a one it returns nil once nothing here lets it go on by itself any
	// more, and CodeUnavailable before.
	Continue(ctx context.Context, id string, gen uint64) error

	// Kept lists the IDs of the guests of which Receive has set something aside. It outlives
	// Hypervisor.Remove.
	Kept(ctx context.Context) ([]string, error)

	// DropKept deletes what was set aside of a guest. An unknown one is no error.
	DropKept(ctx context.Context, id string) error
}

// ErrUndecided is returned by Departure.Commit when it cannot be known whether
// the commit holds.
var ErrUndecided = errors.New("it is unknown whether the VM was handed over to the target node")

// GuestUse is what an executing guest uses of its machine.
type GuestUse struct {
	Gen          uint64
	SpecRevision uint64
	Machine      string    // that it was started as, by the hypervisor's full name; empty: any machine will do
	Files        []FileUse // volumes and images
	NICs         []NICSpec
}

// FileUse is a volume or an image that a guest uses.
type FileUse struct {
	Path     string // as Storage named it
	Drive    string // of the guest, for people: "root", "vda" or "kernel"
	Writable bool
}

// Departure is a guest about to leave.
type Departure struct {
	ID            string
	Gen           uint64        // of the guest here
	Copy          []string      // paths of the volumes that are copied along; the others are seen by both machines
	DowntimeLimit time.Duration // that the hypervisor aims at
	BandwidthMax  int64         // bytes a second; 0: no limit
	AutoConverge  bool
	Connections   int // that carry the memory in parallel; 0 or 1: it shares one stream with the devices

	Baseline *Baseline // nil: the volumes at the other end are filled completely

	Control net.Conn                                                       // to Receive at the other end; the caller closes it
	Dial    func(ctx context.Context, channel string) (net.Conn, error)    // opens a stream to Join at the other end
	Tell    func(p Progress)                                               // about once a second, from Send's goroutine
	Commit  func(ctx context.Context, downtime func() time.Duration) error // see Send; downtime: since the guest stopped here
}

// Progress is how far a migration is.
type Progress struct {
	TotalBytes int64 // to be copied, as far as is known
	LeftBytes  int64

	ThrottlePercent int // of their time that the vCPUs lose

	ChangedBlocks bool // the figures are those of the changes since Departure.Baseline, and the memory follows
	Disks         bool // the figures are those of the disks, and the memory follows
}

// Arrival is a guest about to arrive.
type Arrival struct {
	ID        string
	ClusterID string
	Name      string // TENANT.NAME
	Gen       uint64 // of the mark that it gets here
	// Files says where the volumes and images are that the guest uses at the
	// other end: their paths there, and what they are here.
	Files  map[string]Source
	Copy   []string // paths at the other end of the volumes that are filled by the migration
	Seed   *api.CloudInit
	SeedID string
	// Windows is as in DomainSpec, and selects the dialect of the seed.
	Windows bool
	// OVFProperties is as in DomainSpec.
	OVFProperties []api.OVFProperty
	// Guarded says that a supervisor guards it here, who finds it by Guarding.Reach from
	// the moment when there is a process of it, and is the only one to let it go on.
	Guarded bool
	// Dedicated replaces the resources that the guest has at the other end.
	Dedicated Dedicated
	// Updated is set if the departure has a Baseline. It is called before the guest arrives, once the volumes no longer hold
	// a mix of old and new blocks. Its error ends the migration.
	Updated func() error
}
