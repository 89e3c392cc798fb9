package agent_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/ha/process"
	"github.com/debvisor/debvisor/ha/supervise"
	"github.com/debvisor/debvisor/ha/supervisor"
	"github.com/debvisor/debvisor/ha/timing"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// TestMain is a guest under a lease where the simulator starts one.
func TestMain(m *testing.M) {
	if len(os.Args) == 5 && os.Args[1] == "sim-guest" {
		fmt.Fprintln(os.Stderr, sim.RunGuest(context.Background(), os.Stdout, os.Args[2], os.Args[3], os.Args[4]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// dog is a watchdog that bites nobody, and tells whether it would have.
type dog struct {
	mu     sync.Mutex
	petted time.Time
	broken error
	late   time.Duration // that it bites later than the default profile wants
}

func (d *dog) Name() string { return "fake" }

func (d *dog) Timeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return timing.Default.Watchdog + d.late
}

func (d *dog) Pet() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.petted = time.Now()
	return d.broken
}

func (d *dog) breaks(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.broken = err
}

// supervisedHost is a host whose guests can run under its lease.
type supervisedHost struct {
	*host
	memory  string // of the host: lost when it is reset
	beats   string
	dog     dog
	cells   supervise.Cells
	halt    func()                                // ends the supervisor in order
	volumes func(plugins.Volumes) plugins.Volumes // replaces those of pools that are directories; nil: nothing does
	ended   chan struct{}
}

// supervisedOne is a cluster of one host with a supervisor, which is started.
func supervisedOne(t *testing.T) *supervisedHost {
	t.Helper()
	_, hosts := newLog(t, "node1", "node2")
	return supervised(t, hosts["node1"], t.TempDir())
}

// supervised gives a host a supervisor, which is started. Its guests write to beats.
func supervised(t *testing.T, h *host, beats string) *supervisedHost {
	t.Helper()
	memory, err := os.MkdirTemp("/dev/shm", "debvisor-")
	if err != nil {
		t.Skipf("requires a file system in memory at /dev/shm: %v", err)
	}
	s := &supervisedHost{host: h, memory: memory, beats: beats, cells: process.Cells{}}
	t.Cleanup(func() { // after agent and supervisor have ended
		cells, _ := filepath.Glob(filepath.Join(memory, "guests", "*.pid"))
		for _, cell := range cells {
			_ = process.Cells{}.Kill(cell)
		}
		_ = os.RemoveAll(memory)
	})
	s.supervise()
	s.host.change = func(c *agent.Config) {
		config := sim.Config{Dir: filepath.Join(s.dir, "sim"), ClusterID: clusterID, CPUs: 64, MemoryBytes: 256 * api.GiB,
			HostDir: memory, GuestProgram: []string{os.Args[0], "sim-guest"}, Beats: s.beats, CopyTime: s.copyTime}
		hv, err := sim.OpenHypervisor(config)
		if err != nil {
			t.Fatal(err)
		}
		_ = s.hv.Close()
		s.hv = hv
		c.Hypervisor, c.Updater, c.Disks, c.Snapshots, c.Guests, c.Screens, c.Logs, c.Meter = hv, hv, hv, hv, hv, hv, hv, hv
		c.Migrator, c.HostStates, c.Foreign, c.Adopter = hv, hv, hv, hv
		client := supervise.NewClient(filepath.Join(memory, supervise.SocketName))
		s.beside = func(ctx context.Context) { _ = client.Run(ctx) } // a second one would take its place
		c.Supervisor, c.Guarding, c.Elapsed = client, hv, supervise.Boottime
		lock, err := os.Create(filepath.Join(memory, "lock-of-agent"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = lock.Close() })
		c.Cell, c.Lock = filepath.Join(memory, "none.pid"), lock // nobody ends the process of the tests
		if s.volumes != nil {
			c.Volumes = map[string]plugins.Volumes{api.PoolDir: s.volumes(c.Volumes[api.PoolDir])}
		}
	}
	return s
}

// crash ends the supervisor, which leaves its guests as they are.
func (s *supervisedHost) crash() {
	s.dog.breaks(errors.New("no such device"))
	<-s.ended
	s.dog.breaks(nil)
}

// supervise starts a supervisor.
func (s *supervisedHost) supervise() {
	s.t.Helper()
	var process *supervise.Process
	var err error
	deadline := time.Now().Add(patience)
	for { // the lock of the one before goes with its last descriptor
		process, err = supervise.New(supervise.Config{Dir: s.memory, Times: timing.Default, Cells: s.cells, Log: slog.New(slog.DiscardHandler),
			Watchdog: func() (supervise.Watchdog, error) { return &s.dog, nil }})
		if err == nil || time.Now().After(deadline) {
			break
		}
		<-time.After(10 * time.Millisecond)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	s.ended = ended
	go func() { defer close(ended); _ = process.Run(ctx) }()
	s.halt = func() { cancel(); <-ended }
	s.t.Cleanup(func() { s.halt() })
}

// leased is a VM that runs elsewhere when its host is lost.
func leased(name string) api.VM {
	v := vm(name)
	v.HA = api.HALease
	return v
}

// lines is how often a guest has written.
func (s *supervisedHost) lines(id string) int {
	raw, _ := os.ReadFile(filepath.Join(s.beats, id))
	return strings.Count(string(raw), "\n")
}

// writes waits until the guest writes.
func (s *supervisedHost) writes(id string) {
	s.t.Helper()
	before := s.lines(id)
	s.until("the guest writes", func(*fsm.View) bool { return s.lines(id) > before })
}

func (s *supervisedHost) mute(on bool) { s.log.broken.Store(on) }

func TestAGuestUnderTheLeaseIsFrozenAndGoesOn(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	if n := fsm.Nodes.Get(s.log.f.Read(), "node1"); n.Class() != api.HostClassB {
		t.Fatalf("got class %s (%s), want B", n.Class(), n.HostClassText)
	}
	id := s.run(leased("web"))
	row := s.instance(id)
	if row.Guard != api.HALease {
		t.Fatalf("got guard %q", row.Guard)
	}
	s.writes(id)
	s.mute(true)
	s.until("it is frozen", func(*fsm.View) bool { d, ok := s.domain(id); return ok && d.State == api.InstancePaused })
	count := s.lines(id)
	s.mute(false)
	s.writes(id)
	s.untilState(id, api.InstanceRunning)
	after := s.instance(id)
	if after.Gen != row.Gen || !after.StartedAt.Equal(row.StartedAt) || after.Restarts != row.Restarts {
		t.Fatalf("got %+v, want the guest of %+v", after, row)
	}
	if count == 0 {
		t.Error("it wrote nothing before")
	}
}

// TestAFrozenGuestIsLeftAloneWithoutALease: its disks may be another host's by then.
func TestAFrozenGuestIsLeftAloneWithoutALease(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	other := s.run(vm("other"))
	id := s.run(leased("web"))
	s.mute(true)
	s.until("it is frozen", func(*fsm.View) bool { d, ok := s.domain(id); return ok && d.State == api.InstancePaused })
	was, _ := s.domain(id)
	for _, name := range []string{"web", "other"} {
		s.edit(name, func(v *api.VM) { v.Description = "edited" })
	}
	s.until("a guest without a lease has the edit", func(*fsm.View) bool {
		d, ok := s.domain(other)
		return ok && d.SpecRevision == s.vm("other").Modified
	})
	if now, ok := s.domain(id); ok && now.State == api.InstancePaused && now.SpecRevision != was.SpecRevision {
		t.Error("a frozen guest was changed without a lease")
	}
	s.mute(false)
	s.until("it has the edit", func(*fsm.View) bool {
		d, ok := s.domain(id)
		return ok && d.State == api.InstanceRunning && d.SpecRevision == s.vm("web").Modified
	})
}

func TestAFencedNodesGuestsAreGoneBeforeItRegisters(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	id := s.run(leased("web"))
	s.writes(id)
	epoch := s.epoch()
	s.until("the node is fenced", func(v *fsm.View) bool {
		_, err := s.log.apply(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: s.name, Epoch: epoch, Seq: fsm.Leases.Get(v, s.name).Seq}))
		return err == nil
	})
	s.until("it registers again", func(v *fsm.View) bool {
		n := fsm.Nodes.Get(v, s.name)
		if n.Epoch == epoch {
			return false
		}
		if n.Epoch == epoch+1 && n.Lease == api.NodeLive {
			return true
		}
		t.Fatalf("got epoch %d", n.Epoch)
		return false
	})
	if cells, _ := filepath.Glob(filepath.Join(s.memory, "guests", id+".*.pid")); len(cells) > 0 {
		if empty, _, err := (process.Cells{}).Empty(cells[0]); err != nil || !empty {
			t.Fatal("its guest is there when it registers")
		}
	}
	if row := s.instance(id); row.Owner != "" || row.Recovery == nil || row.Recovery.From != s.name {
		t.Fatalf("got owner %q, recovery %+v", row.Owner, row.Recovery)
	}
	s.assign(id)
	s.writes(id)
}

// distant is a supervisor that hears late that an epoch has ended.
type distant struct {
	agent.Supervisor
	late time.Duration

	mu      sync.Mutex // guards below
	unheard int
}

func (d *distant) Tell(e supervisor.Event) {
	if _, ended := e.(supervisor.Fenced); !ended {
		d.Supervisor.Tell(e)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unheard++
	time.AfterFunc(d.late, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.Supervisor.Tell(e)
		d.unheard--
	})
}

func (d *distant) Status() (supervisor.Status, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	status, ok := d.Supervisor.Status()
	return status, ok && d.unheard == 0
}

// TestAFencedNodeWaitsForABusySupervisor: asking it again and again would never find it
// at rest.
func TestAFencedNodeWaitsForABusySupervisor(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	change := s.change
	s.change = func(c *agent.Config) {
		change(c)
		c.Supervisor = &distant{Supervisor: c.Supervisor, late: 3 * s.times.Renew}
	}
	s.start()
	epoch := s.epoch()
	s.until("the node is fenced", func(v *fsm.View) bool {
		_, err := s.log.apply(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: s.name, Epoch: epoch, Seq: fsm.Leases.Get(v, s.name).Seq}))
		return err == nil
	})
	s.until("it registers again", func(v *fsm.View) bool {
		n := fsm.Nodes.Get(v, s.name)
		return n.Epoch == epoch+1 && n.Lease == api.NodeLive
	})
}

func TestAnAgentThatIsStartedAgainTouchesNoGuestUnderTheLease(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	id := s.run(leased("web"))
	s.writes(id)
	epoch, row := s.epoch(), s.instance(id)
	s.end()
	s.launch()
	s.writes(id)
	s.until("it renews", func(v *fsm.View) bool {
		d, ok := s.domain(id)
		return ok && d.State == api.InstanceRunning && d.StartedAt.Equal(row.StartedAt)
	})
	if got := s.epoch(); got != epoch {
		t.Fatalf("got epoch %d, want %d: it registered anew", got, epoch)
	}
	s.power("web", api.PowerOff)
	s.untilState(id, api.InstanceStopped)
	s.power("web", api.PowerOn)
	s.untilState(id, api.InstanceRunning)
	s.writes(id)
}

// realCells know nothing of a guest whose cell is not there, as those of real guests.
type realCells struct{ process.Cells }

func (c realCells) Empty(cell string) (empty, existed bool, err error) {
	empty, existed, err = c.Cells.Empty(cell)
	return empty && existed, existed, err
}

func TestAGuestUnderTheLeaseThatEndsIsStartedAgain(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.halt()
	s.cells = realCells{}
	s.supervise()
	s.start()
	id := s.run(leased("web"))
	for range 2 { // after the first end it starts at once
		s.writes(id)
		row := s.instance(id)
		cell := filepath.Join(s.memory, "guests", fmt.Sprintf("%s.%d.pid", id, row.Gen))
		if err := (process.Cells{}).Kill(cell); err != nil {
			t.Fatal(err)
		}
		s.until("it was started again", func(*fsm.View) bool {
			now := s.instance(id)
			return now.State == api.InstanceRunning && now.StartedAt.After(row.StartedAt)
		})
	}
}

func TestASupervisorThatIsStartedAgainTrustsNoGuest(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.start()
	id := s.run(leased("web"))
	s.writes(id)
	started := s.instance(id).StartedAt
	s.crash()
	s.supervise()
	s.until("the guest was started anew", func(*fsm.View) bool {
		row := s.instance(id)
		return row.State == api.InstanceRunning && row.StartedAt.After(started)
	})
	s.writes(id)
	s.until("the watchdog is petted", func(*fsm.View) bool {
		s.dog.mu.Lock()
		defer s.dog.mu.Unlock()
		return time.Since(s.dog.petted) < time.Second
	})
}

func TestANodeWaitsForItsSupervisor(t *testing.T) {
	t.Parallel()
	s := supervisedOne(t)
	s.halt()
	s.launch()
	if _, err := s.log.ReadIndex(t.Context()); err != nil || s.epoch() != 0 {
		t.Fatalf("it registered at epoch %d without its supervisor", s.epoch())
	}
	s.supervise()
	s.until("it registers", func(v *fsm.View) bool { return s.epoch() == 1 })
	if n := fsm.Nodes.Get(s.log.f.Read(), "node1"); n.Class() != api.HostClassB {
		t.Fatalf("got class %s (%s), want B", n.Class(), n.HostClassText)
	}
}
