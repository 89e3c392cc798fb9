// Package standbystate derives the state of a standby from the fields of its row. Apply uses it, so its results must stay the
// same for released cluster versions.
package standbystate

import "github.com/debvisor/debvisor/api"

// State says what a standby's volumes hold. It has two parts because damage outlasts a round, which writes only changed blocks.
// Whether the volumes are reachable and match the VM's disks depends on other rows.
type State struct {
	Phase Phase
	Copy  Copy
}

// Phase says how far the next point has been written to the volumes.
type Phase string

// The phases. In the last three, the volumes hold a mix of two points.
const (
	Idle        Phase = "idle"        // there is no next point
	Pending     Phase = "pending"     // the next point is in the store, and the volumes are unchanged
	Stalled     Phase = "stalled"     // as Pending, after a failed attempt
	Writing     Phase = "writing"     // a round or a migration is changing the volumes
	Interrupted Phase = "interrupted" // as Writing, after a failed attempt
	Abandoned   Phase = "abandoned"   // the point was lost after the first write
)

// Copy is the condition of the last point that was written completely.
type Copy string

// The conditions of a copy.
const (
	None         Copy = "none"
	Intact       Copy = "intact"
	Damaged      Copy = "damaged" // its node repairs it from the store
	Unrepairable Copy = "unrepairable"
)

// Of derives the state.
func Of(s *api.LocalStandby) State {
	state := State{Phase: Idle, Copy: None}
	switch {
	case s.Writing && s.Next == nil:
		state.Phase = Abandoned
	case s.Writing && s.Error != "":
		state.Phase = Interrupted
	case s.Writing:
		state.Phase = Writing
	case s.Next != nil && s.Error != "":
		state.Phase = Stalled
	case s.Next != nil:
		state.Phase = Pending
	}
	switch {
	case s.Unrepairable:
		state.Copy = Unrepairable
	case s.Damaged != "":
		state.Copy = Damaged
	case s.Held != nil:
		state.Copy = Intact
	}
	return state
}

// Advancing reports whether the next point is expected to reach the volumes.
func (s State) Advancing() bool { return s.Phase == Pending || s.Phase == Writing }

// Partial reports whether writing has stopped in the middle of a point.
func (s State) Partial() bool { return s.Phase == Interrupted || s.Phase == Abandoned }

// Mixed reports whether the volumes hold parts of two points, so that no VM may start from them.
func (s State) Mixed() bool { return s.Phase == Writing || s.Partial() }

// Complete reports whether the volumes hold one whole point, which may be damaged.
func (s State) Complete() bool { return s.Copy != None && !s.Mixed() }

// Usable reports whether the volumes hold one whole point without known damage.
func (s State) Usable() bool { return s.Copy == Intact && !s.Mixed() }

// NeedsNewVolumes reports whether the volumes can be neither completed nor repaired.
func (s State) NeedsNewVolumes() bool { return s.Copy == Unrepairable || s.Phase == Abandoned }
