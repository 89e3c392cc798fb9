package standbystate

import (
	"errors"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// transitions lists the changes of phase that one log entry can make. In addition, every phase leads to Idle: the point is
// written or dropped, the standby gets other volumes, or the cluster is restored.
var transitions = [][2]Phase{
	{Idle, Pending},          // standby.point
	{Idle, Writing},          // a migration onto the standby begins
	{Pending, Writing},       // standby.write: begin
	{Pending, Stalled},       // standby.write: failed; standby.fail
	{Stalled, Writing},       // standby.write: begin
	{Writing, Interrupted},   // standby.write: failed; standby.fail
	{Writing, Abandoned},     // standby.write: discard; the store is deleted
	{Interrupted, Writing},   // standby.write: begin
	{Interrupted, Abandoned}, // standby.write: discard; the store is deleted
}

// LeadsTo reports whether one log entry can turn s into next. The copy changes when the phase becomes Idle, or by
// standby.verify, which needs a complete one.
func (s State) LeadsTo(next State) bool {
	switch {
	case next == s || next.Phase == Idle:
		return true
	case next.Phase == s.Phase:
		return s.Complete() && next.Complete()
	}
	return next.Copy == s.Copy && slices.Contains(transitions, [2]Phase{s.Phase, next.Phase})
}

// Check returns an error for a combination of fields that Apply never stores.
func Check(s *api.LocalStandby) error {
	state := Of(s)
	switch {
	case s.Node == "" && state != State{Idle, None}:
		return errors.New("it has data but no node")
	case s.Round != nil && state.Phase != Idle:
		return errors.New("a round is open before the last one is written")
	case s.Overwritten != 0 && (!state.Mixed() || state.Copy != Intact):
		return errors.New("a migration has volumes that were not intact, or are not marked as written")
	case s.Damaged != "" && s.Held == nil:
		return errors.New("it is damaged but holds no point")
	case s.Unrepairable && s.Damaged == "":
		return errors.New("it is unrepairable but not damaged")
	}
	return nil
}
