package plugintest

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Migrating is an adapter that implements both contracts.
type Migrating interface {
	plugins.Hypervisor
	plugins.Migrator
}

// Migrators is one adapter under test, opened on two machines of one cluster.
type Migrators struct {
	// Open opens the adapter on machine 0 or 1.
	Open func(t testing.TB, machine int) Migrating
	// Spec describes a guest without disks that boots on either machine, has at
	// least one interface, and counts on its console.
	Spec func(t testing.TB) plugins.DomainSpec
	// Disk makes the guest's volume anew, blank, in one of two places, 0 or 1, that
	// both machines see.
	Disk func(t testing.TB, place int) plugins.Source
	// Counted blocks until the guest has counted above a number on its console,
	// and returns what it has reached.
	Counted func(t testing.TB, h plugins.Hypervisor, id string, above int) int
	// Slowly is a bandwidth, bytes a second, at which a migration takes seconds.
	Slowly int64
	// Crash ends the daemon below the adapter of a machine, which is then started
	// again by itself. It is nil for an adapter without one.
	Crash func(t testing.TB, machine int)
}

// Migrator checks one adapter with one guest, which goes through all that can
// become of a migration in turn.
func Migrator(t *testing.T, m Migrators) {
	r := &migrationRun{Migrators: m, spec: m.Spec(t)}
	for i := range r.hs {
		r.hs[i] = patient{m.Open(t, i)}
		t.Cleanup(func() { _ = r.hs[i].Close() })
	}
	r.disk = m.Disk(t, 0)
	r.spec.Gen, r.spec.SpecRevision = 7, 42
	r.spec.Disks = []plugins.DiskSpec{{Name: "data", Source: r.disk, Bus: "virtio", Cache: "none"}}
	r.gen = r.spec.Gen
	r.unknown(t)
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		for _, h := range r.hs {
			_, err := h.Stop(ctx, r.spec.ID, 0)
			if err = errors.Join(err, h.Remove(ctx, r.spec.ID)); err != nil {
				t.Errorf("clean up: %v", err)
			}
		}
	})
	if err := r.hs[0].Start(t.Context(), r.spec); err != nil {
		t.Fatal(err)
	}
	r.counted = m.Counted(t, r.hs[0], r.spec.ID, 0)
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"AGuestIsDescribed", r.described},
		{"StreamsNobodyWaitsForAreRefused", r.strangers},
		{"AGuestMovesWithItsDisk", r.moves(false)},
		{"AGuestMovesOnASharedDisk", r.moves(true)},
		{"AMachineTakesNoGuestFromItself", r.same},
		{"WhatWasNotAnnouncedIsRefused", r.unannounced},
		{"ARefusedCommitLeavesTheGuest", r.refused},
		{"AnUndecidedGuestStandsStillUntilItGoesOnHere", r.undecidedHere},
		{"AnUndecidedGuestStandsStillUntilItGoesOnThere", r.undecidedThere},
		{"TheSourceGivesUp", r.sourceGivesUp},
		{"TheDestinationGivesUp", r.destinationGivesUp},
		{"BrokenStreamsLeaveTheGuest", r.streamsBreak},
		{"DaemonsCrashHalfWay", r.daemonsCrashHalfWay},
		{"DaemonsCrashAtTheCommit", r.daemonsCrashAtTheCommit},
		{"DaemonsCrashWhileItIsUndecided", r.daemonsCrashUndecided},
		{"AndItMovesAfterAll", r.moves(false)},
	} {
		if !t.Run(test.name, test.run) {
			return // each goes on from the one before
		}
	}
}

type migrationRun struct {
	Migrators
	hs      [2]Migrating
	spec    plugins.DomainSpec
	disk    plugins.Source // of the guest where it is
	place   int            // of that
	at      int            // machine that it is on
	gen     uint64         // with which it executes there
	counted int            // that it was seen to have reached
}

func (r *migrationRun) here() Migrating  { return r.hs[r.at] }
func (r *migrationRun) there() Migrating { return r.hs[1-r.at] }

// attempt is one migration that is about to be tried.
type attempt struct {
	d             plugins.Departure
	a             plugins.Arrival
	to            Migrating
	send, receive context.Context
	halfWay       func() // called once, while the guest is copied
	commit        func() error

	mu    sync.Mutex // guards conns
	conns []net.Conn
}

// attempt prepares a migration to the other machine, with a copy of the disk
// unless it is shared.
func (r *migrationRun) attempt(t *testing.T, shared bool) *attempt {
	t.Helper()
	use, err := r.here().Describe(t.Context(), r.spec.ID)
	if err != nil || use.Gen != r.gen {
		t.Fatalf("Describe: gen %d, %v; want %d", use.Gen, err, r.gen)
	}
	m := &attempt{to: r.there(), send: t.Context(), receive: t.Context()}
	m.a = plugins.Arrival{ID: r.spec.ID, ClusterID: r.spec.ClusterID, Name: r.spec.Name, Gen: r.gen + 1, Files: map[string]plugins.Source{},
		Seed: r.spec.Seed, SeedID: r.spec.SeedID}
	for _, f := range use.Files {
		m.a.Files[f.Path] = plugins.Source{Path: f.Path}
	}
	m.a.Files[r.disk.Path] = r.disk
	if !shared {
		m.a.Files[r.disk.Path] = r.Disk(t, 1-r.place)
		m.a.Copy = []string{r.disk.Path}
	}
	m.d = plugins.Departure{ID: r.spec.ID, Gen: r.gen, Copy: m.a.Copy, DowntimeLimit: 300 * time.Millisecond,
		Connections: api.MigrationConnectionsDefault}
	m.commit = func() error { t.Error("it is committed"); return errors.New("not to be committed") }
	return m
}

// stream is a connection between the machines, which ends with the attempt.
func (m *attempt) stream(t *testing.T) (near, far net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Error(err)
		return net.Pipe()
	}
	defer func() { _ = l.Close() }()
	if near, err = net.Dial("tcp", l.Addr().String()); err == nil {
		far, err = l.Accept()
	}
	if err != nil {
		t.Error(err)
		return net.Pipe()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns = append(m.conns, near, far)
	return near, far
}

func (m *attempt) closeStreams() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.conns {
		_ = c.Close()
	}
}

// try carries the attempt out and waits for both ends.
func (r *migrationRun) try(t *testing.T, m *attempt) (sent, received error) {
	t.Helper()
	var joins sync.WaitGroup
	defer joins.Wait()
	defer m.closeStreams()
	here, there := m.stream(t)
	m.d.Control = here
	m.d.Dial = func(_ context.Context, channel string) (net.Conn, error) {
		near, far := m.stream(t)
		joins.Go(func() { _ = m.to.Join(context.WithoutCancel(t.Context()), m.a.ID, channel, far) })
		return near, nil
	}
	var once sync.Once
	m.d.Tell = func(p plugins.Progress) {
		if p.TotalBytes <= 0 || p.LeftBytes < 0 || p.LeftBytes > p.TotalBytes {
			t.Errorf("it is said to be at %+v", p)
		}
		if m.halfWay != nil {
			once.Do(m.halfWay)
		}
	}
	m.d.Commit = func(_ context.Context, downtime func() time.Duration) error {
		r.bothStandStill(t)
		if still := downtime(); still <= 0 || still > bootTimeout {
			t.Errorf("it stands still for %v", still)
		}
		return m.commit()
	}
	done := make(chan error, 1)
	go func() {
		err := m.to.Receive(m.receive, m.a, there)
		if err != nil {
			_ = there.Close() // as its caller does
		}
		done <- err
	}()
	sent = r.here().Send(m.send, m.d)
	_ = here.Close() // as its caller does
	select {
	case received = <-done:
	case <-time.After(bootTimeout):
		t.Fatalf("Receive goes on after Send returned %v", sent)
	}
	if m.halfWay != nil {
		once.Do(func() { t.Errorf("the migration ended before it was half way: sent %v, received %v", sent, received) })
	}
	return sent, received
}

// bothStandStill is what must hold while a commit is decided.
func (r *migrationRun) bothStandStill(t *testing.T) {
	t.Helper()
	if d := find(t, r.here(), r.spec.ID); d == nil || d.State == api.InstanceRunning {
		t.Errorf("at its source the guest is %+v, want it to stand still", d)
	}
	if d := find(t, r.there(), r.spec.ID); d == nil || d.State != api.InstancePaused || d.Gen != r.gen+1 || len(d.Drift) > 0 {
		t.Errorf("at its destination the guest is %+v, want it paused with gen %d and no drift", d, r.gen+1)
	}
}

// goesOn lets the guest go on where it is and waits until it counts.
func (r *migrationRun) goesOn(t *testing.T) {
	t.Helper()
	wantCode(t, r.here().Continue(t.Context(), r.spec.ID, r.gen+5), api.CodeConflict, "Continue with another gen")
	for range 2 { // one that runs is no error
		if err := r.here().Continue(t.Context(), r.spec.ID, r.gen); err != nil {
			t.Fatalf("Continue: %v", err)
		}
	}
	r.counted = r.Counted(t, r.here(), r.spec.ID, r.counted)
}

// stays checks that the guest is where it was after a migration that was given
// up, and that the other machine has nothing that executes.
func (r *migrationRun) stays(t *testing.T) {
	t.Helper()
	if d := find(t, r.there(), r.spec.ID); d != nil && d.State != api.InstanceStopped && d.State != api.InstanceFailed {
		t.Errorf("at its destination the guest is %+v, want nothing that executes", d)
	}
	if err := r.there().Remove(t.Context(), r.spec.ID); err != nil {
		t.Errorf("Remove what is left of it: %v", err)
	}
	r.goesOn(t)
}

// arrives makes the other machine the guest's.
func (r *migrationRun) arrives(t *testing.T, disk plugins.Source) {
	t.Helper()
	old := r.here()
	if disk != r.disk {
		r.disk, r.place = disk, 1-r.place
	}
	r.at, r.gen = 1-r.at, r.gen+1
	_, err := old.Stop(t.Context(), r.spec.ID, 0)
	if err = errors.Join(err, old.Remove(t.Context(), r.spec.ID)); err != nil {
		t.Fatalf("remove it from its source: %v", err)
	}
	r.goesOn(t)
	if d := find(t, r.here(), r.spec.ID); d == nil || d.State != api.InstanceRunning || d.Gen != r.gen || d.SpecRevision != r.spec.SpecRevision || len(d.Drift) > 0 {
		t.Errorf("arrived it is %+v, want it to run with gen %d, revision %d and no drift", d, r.gen, r.spec.SpecRevision)
	}
}

func (r *migrationRun) unknown(t *testing.T) {
	t.Helper()
	for what, id := range map[string]string{"a guest that is off": r.spec.ID, "an unknown guest": uuid.NewString()} {
		_, err := r.hs[0].Describe(t.Context(), id)
		wantCode(t, err, api.CodeConflict, "Describe of "+what)
		wantCode(t, r.hs[0].Send(t.Context(), plugins.Departure{ID: id, Gen: r.gen}), api.CodeConflict, "Send of "+what)
		wantCode(t, r.hs[0].Continue(t.Context(), id, r.gen), api.CodeConflict, "Continue of "+what)
	}
}

func (r *migrationRun) described(t *testing.T) {
	use, err := r.here().Describe(t.Context(), r.spec.ID)
	if err != nil {
		t.Fatal(err)
	}
	if use.Gen != r.gen || use.SpecRevision != r.spec.SpecRevision {
		t.Errorf("gen %d, revision %d; want %d and %d", use.Gen, use.SpecRevision, r.gen, r.spec.SpecRevision)
	}
	if !slices.ContainsFunc(use.Files, func(f plugins.FileUse) bool { return f.Path == r.disk.Path && f.Drive != "" && f.Writable }) {
		t.Errorf("its files are %+v, want %s among them", use.Files, r.disk.Path)
	}
	if len(use.NICs) != len(r.spec.NICs) || use.NICs[0].MAC != r.spec.NICs[0].MAC || use.NICs[0].Bridge != r.spec.NICs[0].Bridge {
		t.Errorf("its interfaces are %+v, want %+v", use.NICs, r.spec.NICs)
	}
	if err := r.there().Admit(t.Context(), use); err != nil {
		t.Errorf("the other machine does not admit it: %v", err)
	}
	wantCode(t, r.here().Send(t.Context(), plugins.Departure{ID: r.spec.ID, Gen: r.gen + 1}), api.CodeConflict, "Send with another gen")
}

func (r *migrationRun) strangers(t *testing.T) {
	m := r.attempt(t, false)
	defer m.closeStreams()
	for what, join := range map[string]func(far net.Conn) error{
		"a guest that is not received": func(far net.Conn) error { return r.there().Join(t.Context(), r.spec.ID, "memory", far) },
		"an unknown guest":             func(far net.Conn) error { return r.there().Join(t.Context(), uuid.NewString(), "memory", far) },
	} {
		near, far := m.stream(t)
		wantCode(t, join(far), api.CodeConflict, "Join for "+what)
		hungUp(t, near, what)
	}
	// Half way another arrival of it and a channel that nobody asked for are
	// refused, and the migration goes on.
	m = r.attempt(t, false)
	m.d.BandwidthMax = r.Slowly
	m.commit = func() error { return nil }
	disk := m.a.Files[r.disk.Path]
	m.halfWay = func() {
		near, far := m.stream(t)
		wantCode(t, r.there().Join(t.Context(), r.spec.ID, "another", far), api.CodeConflict, "Join of a channel that was not asked for")
		hungUp(t, near, "a channel that was not asked for")
		_, far = m.stream(t)
		wantCode(t, r.there().Receive(t.Context(), m.a, far), api.CodeConflict, "Receive of a guest that is received already")
	}
	if sent, received := r.try(t, m); sent != nil || received != nil {
		t.Fatalf("sent: %v, received: %v", sent, received)
	}
	r.arrives(t, disk)
}

func hungUp(t *testing.T, near net.Conn, what string) {
	t.Helper()
	_ = near.SetReadDeadline(time.Now().Add(stateTimeout))
	var one [1]byte
	if _, err := near.Read(one[:]); err == nil || errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
		t.Errorf("the stream of %s is not closed: %v", what, err)
	}
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

func (r *migrationRun) moves(shared bool) func(t *testing.T) {
	return func(t *testing.T) {
		m := r.attempt(t, shared)
		m.d.AutoConverge = true
		m.commit = func() error { return nil }
		disk := m.a.Files[r.disk.Path]
		if sent, received := r.try(t, m); sent != nil || received != nil {
			t.Fatalf("sent: %v, received: %v", sent, received)
		}
		r.arrives(t, disk)
	}
}

func (r *migrationRun) same(t *testing.T) {
	m := r.attempt(t, false)
	m.to = r.here()
	sent, received := r.try(t, m)
	wantCode(t, received, api.CodeConflict, "Receive on the machine that executes it")
	wantCode(t, sent, api.CodeConflict, "Send to the machine that executes it")
	r.stays(t)
}

func (r *migrationRun) unannounced(t *testing.T) {
	m := r.attempt(t, false)
	delete(m.a.Files, r.disk.Path)
	sent, received := r.try(t, m)
	if sent == nil || received == nil {
		t.Errorf("a disk that was not announced: sent %v, received %v", sent, received)
	}
	r.stays(t)
}

func (r *migrationRun) refused(t *testing.T) {
	m := r.attempt(t, false)
	m.commit = func() error { return api.Errorf(api.CodeUnavailable, "no") }
	sent, received := r.try(t, m)
	wantCode(t, sent, api.CodeUnavailable, "Send with a refused commit")
	if received != nil {
		t.Errorf("Receive: %v, want nothing: it cannot know", received)
	}
	if _, err := r.there().Stop(t.Context(), r.spec.ID, 0); err != nil {
		t.Errorf("Stop what has arrived: %v", err)
	}
	r.stays(t)
}

// undecided leaves the guest standing still at both ends.
func (r *migrationRun) undecided(t *testing.T) (disk plugins.Source) {
	t.Helper()
	m := r.attempt(t, false)
	m.commit = func() error { return errors.Join(plugins.ErrUndecided, errors.New("nobody leads")) }
	sent, received := r.try(t, m)
	if !errors.Is(sent, plugins.ErrUndecided) || received != nil {
		t.Fatalf("sent: %v, received: %v", sent, received)
	}
	r.bothStandStill(t)
	return m.a.Files[r.disk.Path]
}

func (r *migrationRun) undecidedHere(t *testing.T) {
	r.undecided(t)
	if _, err := r.there().Stop(t.Context(), r.spec.ID, 0); err != nil {
		t.Errorf("Stop what has arrived: %v", err)
	}
	r.stays(t)
}

func (r *migrationRun) undecidedThere(t *testing.T) { r.arrives(t, r.undecided(t)) }

func (r *migrationRun) sourceGivesUp(t *testing.T) {
	m := r.attempt(t, false)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.d.BandwidthMax, m.send, m.halfWay = r.Slowly, ctx, cancel
	sent, received := r.try(t, m)
	if !errors.Is(sent, context.Canceled) || received == nil {
		t.Errorf("sent: %v, received: %v; want the end of the context, and an error", sent, received)
	}
	r.stays(t)
}

func (r *migrationRun) destinationGivesUp(t *testing.T) {
	m := r.attempt(t, false)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.d.BandwidthMax, m.receive, m.halfWay = r.Slowly, ctx, cancel
	sent, received := r.try(t, m)
	if sent == nil || !errors.Is(received, context.Canceled) {
		t.Errorf("sent: %v, received: %v; want an error, and the end of the context", sent, received)
	}
	r.stays(t)
}

func (r *migrationRun) streamsBreak(t *testing.T) {
	m := r.attempt(t, false)
	m.d.BandwidthMax, m.halfWay = r.Slowly, m.closeStreams
	if sent, received := r.try(t, m); sent == nil || received == nil {
		t.Errorf("sent: %v, received: %v; want errors", sent, received)
	}
	r.stays(t)
}

// Move moves a guest whose disks both machines see: it
// executes with the next gen afterwards, and nothing of it is left behind.
func Move(t *testing.T, from, to Migrating, spec *plugins.DomainSpec) {
	t.Helper()
	r := &migrationRun{hs: [2]Migrating{patient{from}, patient{to}}, spec: *spec, gen: spec.Gen, disk: spec.Disks[0].Source}
	m := r.attempt(t, true)
	m.commit = func() error { return nil }
	if sent, received := r.try(t, m); sent != nil || received != nil {
		t.Fatalf("sent: %v, received: %v", sent, received)
	}
	_, err := from.Stop(t.Context(), spec.ID, 0)
	spec.Gen++
	if err = errors.Join(err, from.Remove(t.Context(), spec.ID), to.Continue(t.Context(), spec.ID, spec.Gen)); err != nil {
		t.Fatal(err)
	}
}
