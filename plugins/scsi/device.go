package scsi

import (
	"errors"
	"fmt"
	"slices"
)

// Device is a disk that hosts share, as one of them sees it. A key is any number but 0, and
// stands for the host that has registered it.
type Device interface {
	// ID is the same on every host and by whatever path, and no other disk has it.
	ID() string

	// Holds reports whether the file system at a path lies right on the device.
	Holds(path string) (bool, error)

	// State reads which keys are registered, and after that who may write.
	State() (State, error)

	// Register gives this host a key, on all its paths. A host that has one is refused with
	// ErrConflict, unless its old one is to be replaced.
	Register(key uint64, replace bool) error

	// Confirm is ErrConflict if a path of this host does not have the key: it was registered on others then,
	// which had other names. With add that path gets it. Paths that are down are passed over.
	Confirm(key uint64, add bool) error

	// Reserve has the device take writes only from hosts with a key, from all of them, for as
	// long as one has.
	Reserve(mine uint64) error

	// Preempt takes a key from the host that has it, ends what that has under way, and returns after both.
	// The device does it in this order: others may see that the key is gone while a write lasts.
	Preempt(mine, key uint64) error

	Close() error
}

// State is what a device knows of those who share it.
type State struct {
	Keys []uint64
	Type byte // of the reservation, as SPC numbers it; 0: there is none, and everybody may write
}

// AllRegistrants is the one type of reservation that is used here: "write exclusive, all
// registrants". With "registrants only" the reservation is over when its one holder
// unregisters, and whoever was shut out writes again.
const AllRegistrants = 7

// What a device answers that callers go by.
var (
	ErrConflict = errors.New("the device reports a reservation conflict")
	ErrInUse    = errors.New("the device is in use on this host") // by a mounted file system, LVM or a multipath map
)

// foreign is why nobody can be shut out here; nil: a reservation of the right type is there, or none.
func (s State) foreign() error {
	if s.Type == 0 || s.Type == AllRegistrants {
		return nil
	}
	return fmt.Errorf("other software, such as fence_scsi, has reserved it (type %d); release that reservation and stop that "+
		"software from using this disk", s.Type)
}

func (s State) has(key uint64) bool { return slices.Contains(s.Keys, key) }
