package plugintest

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func (s *guardingSuite) enclosed(t *testing.T) {
	h := s.GuardedGuests.Open(t)
	defer func() { _ = h.Close() }()
	spec := s.GuardedGuests.Spec(t)
	spec.Gen, spec.Guarded = 7, false
	s.removeAtEnd(t, spec.ID)
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatalf("Start: %v", err)
	}
	wantCode(t, h.Enclose(t.Context(), spec.ID, spec.Gen+1), api.CodeConflict, "Enclose of another gen")
	s.killable(t, h, spec)

	// Its next run is outside the cell.
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatalf("Start after the kill: %v", err)
	}
	if d := find(t, h, spec.ID); d == nil || d.Enclosed || d.State != api.InstanceRunning {
		t.Errorf("got %+v after another start", d)
	}
}

func (s *guardingSuite) unguarded(t *testing.T) {
	h := s.GuardedGuests.Open(t)
	defer func() { _ = h.Close() }()
	spec := s.guarded(t, h)
	supervisor := dialMonitor(t, h.Reach(spec.ID, spec.Gen).Monitor)
	supervisor.tell("cont")
	s.works(t, spec.ID)
	supervisor.tell("stop") // as for a user's pause
	s.stands(t, h, spec.ID, api.InstancePaused)
	for range 2 {
		if err := h.Unguard(t.Context(), spec.ID, spec.Gen); err != nil {
			t.Fatalf("Unguard: %v", err)
		}
	}
	if d := find(t, h, spec.ID); d == nil || d.Guarded || d.State != api.InstancePaused || len(d.Drift) > 0 {
		t.Fatalf("got %+v after Unguard", d)
	}
	if err := h.ResumeGuest(t.Context(), spec.ID, spec.Gen); err != nil {
		t.Fatalf("ResumeGuest: %v", err)
	}
	s.works(t, spec.ID)
	s.killable(t, h, spec)
}

// killable encloses a running guest, checks that it still obeys its hypervisor, and kills it as a supervisor does.
func (s *guardingSuite) killable(t *testing.T, h GuardingHypervisor, spec plugins.DomainSpec) {
	t.Helper()
	ctx, before := t.Context(), find(t, h, spec.ID)
	spec.SpecRevision++
	for _, step := range []func() error{
		func() error { return h.Enclose(ctx, spec.ID, spec.Gen) },
		func() error { return h.Enclose(ctx, spec.ID, spec.Gen) },
		func() error { return h.Update(ctx, spec) },
		func() error { return h.PauseGuest(ctx, spec.ID, spec.Gen) },
		func() error { return h.ResumeGuest(ctx, spec.ID, spec.Gen) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	s.works(t, spec.ID)
	if d := find(t, h, spec.ID); d == nil || d.Guarded || !d.Enclosed || !d.StartedAt.Equal(before.StartedAt) {
		t.Fatalf("got %+v, want the guest of %+v in its cell", d, before)
	}
	cell := h.Reach(spec.ID, spec.Gen).Cell
	if err := s.Cells.Kill(cell); err != nil {
		t.Fatal(err)
	}
	s.emptied(t, cell)
	await(t, h, spec.ID, "ended", func(d *plugins.Domain) bool {
		return d != nil && (d.State == api.InstanceStopped || d.State == api.InstanceFailed)
	})
}
