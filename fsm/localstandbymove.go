package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// RateStandbyNode records why the VM could not start on its standby's node. An empty error says that it could.
var RateStandbyNode = effect("standby.rate", func(tx *Tx, in StandbyStep) *api.Error {
	_, s, err := editStandbyAt(tx, in)
	if err != nil {
		return err
	}
	if s.Unfit == "" {
		s.UnfitAt = tx.Time
	}
	s.Unfit = api.CleanText(in.Error, api.TextLengthMax)
	LocalStandbys.put(tx, *s)
	return nil
}).from(VersionSafeStandby)

// leaveVolumes takes its volumes from a standby that is about to get new ones. With hold, a usable copy stays as its previous one.
func leaveVolumes(tx *Tx, vm *api.VM, s *api.LocalStandby, hold bool) {
	usable := standbyNodeProblem(tx, vm, s) == "" && len(UncopiedDisks(tx, vm, s)) == 0 && standbystate.Of(s).Usable()
	if usable || !hold {
		releasePrevious(tx, vm, s)
	}
	if !usable || !hold {
		stored := onlyStoredPoint(tx, s)
		trashCopiesV3(tx, s)
		emptyCurrent(tx, vm, s)
		s.Stored = stored
		return
	}
	for _, d := range s.Disks {
		have := StandbyVolumeOf(tx, d)
		form := *have
		form.Name = freeVolumeName(tx, have.Tenant, fmt.Sprintf("%.56s-old", have.Name))
		reshapeVolume(tx, have, form)
	}
	s.Previous = &api.PreviousStandby{Node: s.Node, Pool: s.Pool, Disks: s.Disks, Held: s.Held, VerifiedAt: s.VerifiedAt}
	unplaceStandby(tx, s)
}

// onlyStoredPoint is the newest point of a standby if its volumes do not hold that intact; otherwise nil.
func onlyStoredPoint(r Reader, s *api.LocalStandby) *api.StandbyPoint {
	state := standbystate.Of(s)
	intact := state.Phase == standbystate.Idle && state.Usable() && !CopyLost(r, s.Disks)
	if intact || !safeStandbys(r) {
		return nil
	}
	return cmp.Or(s.Next, s.Held, s.Stored)
}

// StandbyMoveOver reports whether EndStandbyMove is due: the new copy is complete, or the VM needs the previous one.
func StandbyMoveOver(r Reader, vm *api.VM, s *api.LocalStandby) bool {
	if s.Previous == nil {
		return false
	}
	completing := StandbyBeingWritten(s) && nodeIsLive(r, s.Node)
	return s.Held != nil || !completing && !DisksIntact(r, vm)
}

// EndStandbyMove leaves a standby with only one of its two copies.
var EndStandbyMove = effect("standby.moved", func(tx *Tx, in StandbyStep) *api.Error {
	vm, s, err := editStandbyAt(tx, in)
	if err != nil {
		return err
	}
	if !StandbyMoveOver(tx, vm, s) {
		return vmConflict(vm, "has no standby at the end of a move")
	}
	endStandbyMove(tx, vm, s)
	LocalStandbys.put(tx, *s)
	return nil
}).from(VersionSafeStandby)

func endStandbyMove(tx *Tx, vm *api.VM, s *api.LocalStandby) {
	p := s.Previous
	if p == nil || s.Held != nil {
		releasePrevious(tx, vm, s)
		return
	}
	emptyCurrent(tx, vm, s)
	s.Previous = nil
	s.Node = p.Node
	s.Pool = p.Pool
	s.Disks = p.Disks
	s.Held = p.Held
	s.VerifiedAt = p.VerifiedAt
}

func releasePrevious(tx *Tx, vm *api.VM, s *api.LocalStandby) {
	p := s.Previous
	if p == nil {
		return
	}
	content := standbyContent(tx, vm, &api.LocalStandby{Held: p.Held})
	content.backedUp = s.Held != nil && standbyNodeProblem(tx, vm, s) == ""
	content.release(tx, p.Disks...)
	addGarbage(tx, p.Held.Store, p.Held.Content.DataBytes)
	s.Previous = nil
}

// evacuatePrevious releases the previous copies on a node that is being removed.
func evacuatePrevious(tx *Tx, node string, force bool) *api.Error {
	for _, row := range slices.Collect(LocalStandbys.All(tx)) {
		if row.Previous == nil || row.Previous.Node != node {
			continue
		}
		s := *row
		vm := VMOfStandby(tx, row)
		if !force && s.Held == nil {
			return api.Errorf(api.CodeConflict, "holds the only complete standby of vm %s, which is moving", keyOf(&vm.Meta)).
				On(api.KindNode, node).Do("wait for the new copy: debvisor standby sync %s --tenant %s", vm.Name, vm.Tenant).
				Naming(api.KindVM, keyOf(&vm.Meta))
		}
		releasePrevious(tx, vm, &s)
		LocalStandbys.put(tx, s)
	}
	return nil
}
