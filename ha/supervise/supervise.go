// Package supervise is the process around package supervisor: it reads the clock,
// keeps in memory what a next process must know, and carries out what is decided.
// It decides nothing, and needs nothing of the machine but the guests' monitors,
// their cells and the watchdog: no disk, no cluster, no hypervisor.
package supervise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/ha/supervisor"
	"github.com/debvisor/debvisor/ha/timing"
)

// Watchdog resets the host unless it is petted. There is one for each host, and it
// goes on when its process ends.
type Watchdog interface {
	Name() string
	// Timeout is how long after the last pet the host is reset, as it was read
	// back from the device.
	Timeout() time.Duration
	Pet() error
}

// Resting is a Watchdog that can be told to be patient, and goes on to watch.
type Resting interface {
	// Rest gives the host time to shut down.
	Rest() error
}

// Cells end the processes of guests without asking them. Neither method blocks.
type Cells interface {
	// Kill sends SIGKILL to all processes in the cell. One that is not there is no
	// error.
	Kill(cell string) error
	// Empty reports whether no process is left, and whether there ever was one since
	// Clear.
	Empty(cell string) (empty, existed bool, err error)
	// Clear forgets what was in the cell. It is an error when something still is.
	Clear(cell string) error
}

// Config is what a supervisor is made of.
type Config struct {
	Dir   string // in memory, so that a host that was reset has forgotten it
	Times timing.Times
	// Watchdog opens what resets the host. That pets it, so it is done once, and not
	// before the guests of a former supervisor are gone. An error says why no VM may rely
	// on it; one that watches all the same is returned beside it, and petted.
	Watchdog func() (Watchdog, error)
	Cells    Cells
	Log      *slog.Logger
	// Barrier is the command line of the write barrier. Without one, a guest is gone with its last process.
	Barrier []string
}

const (
	// SocketName is where in its directory a supervisor listens.
	SocketName = "supervisor.sock"

	notOpened     = "it will be opened once the previous supervisor's VMs have stopped"
	leftoversName = "guests.json"
	lockName      = "lock"

	tickEvery   = 250 * time.Millisecond
	endWait     = 30 * time.Second       // for guests to be gone before an orderly end
	stalePet    = 100 * time.Millisecond // a decision to pet that is older is not carried out
	killWait    = 5 * time.Second        // that a frozen guest may take to be gone
	killAgain   = time.Second
	killPoll    = 10 * time.Millisecond
	guestsMax   = 4096 // guarded at a time
	reachMax    = 2 * guestsMax
	inputsMax   = 1024 // that wait to be taken in
	fileModeDir = 0o700
)

// Boottime is the clock of the host that counts while it sleeps.
func Boottime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("read CLOCK_BOOTTIME: " + err.Error()) // every kernel that runs Go has it
	}
	return time.Duration(ts.Nano())
}

// key names one run of a VM.
type key struct {
	vm  string
	gen uint64
}

// kept is what a next process must know of a guest.
type kept struct {
	supervisor.Leftover
	Monitor string `json:"monitor"`
	Cell    string `json:"cell"`
}

// input is an event, and the session whose message brought it.
type input struct {
	event supervisor.Event
	from  *session // nil: none
	n     uint64   // of the message
	reach *kept    // with a guard
	hello bool     // the session has begun
}

// Process supervises the guests of one host.
type Process struct {
	config   Config
	core     *supervisor.Supervisor
	watchdog Watchdog // nil: none is open
	opened   bool     // or that was tried
	problem  string   // why no VM may rely on the watchdog
	root     *os.Root
	locked   *os.File     // for as long as the process lasts
	reach    map[key]kept // of guests that are guarded, and of some that were
	monitors map[key]*monitor
	dying    map[key]bool // whose end is waited for
	written  []supervisor.Leftover
	ending   bool     // in order: no guest is guarded any more
	session  *session // nil: no agent
	in       chan input
	ended    chan key // whose end is waited for no more
	failed   chan error
	summary  atomic.Pointer[Summary]
}

// New takes the directory, and what a former process guarded.
func New(config Config) (*Process, error) {
	if err := config.Times.Check(); err != nil {
		return nil, fmt.Errorf("failover timings: %w", err)
	}
	if err := os.MkdirAll(config.Dir, fileModeDir); err != nil {
		return nil, fmt.Errorf("create the supervisor's directory: %w", err)
	}
	if err := inMemory(config.Dir); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(config.Dir)
	if err != nil {
		return nil, fmt.Errorf("open the supervisor's directory: %w", err)
	}
	p := &Process{config: config, root: root, problem: notOpened, reach: map[key]kept{}, monitors: map[key]*monitor{}, dying: map[key]bool{},
		in: make(chan input, inputsMax), ended: make(chan key, guestsMax), failed: make(chan error, 1)}
	if err := p.lock(); err != nil {
		return nil, errors.Join(err, root.Close())
	}
	left, err := p.leftovers()
	if err != nil {
		return nil, errors.Join(err, root.Close())
	}
	t := config.Times
	p.core = supervisor.New(supervisor.Config{Lease: t.Lease, FreezeBefore: timing.FreezeBefore, ExpiryAfter: t.Expiry - t.Lease,
		KillWait: killWait, KillAgain: killAgain}, left...)
	p.written = p.core.Guests()
	return p, nil
}

// inMemory refuses a directory that a disk could hold up, and that a reset host
// would remember.
func inMemory(dir string) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("check the supervisor's directory: %w", err)
	}
	if stat.Type != unix.TMPFS_MAGIC && stat.Type != unix.RAMFS_MAGIC {
		return fmt.Errorf("the supervisor's directory %s is on a disk; it must be on tmpfs, e.g. under /run", dir)
	}
	return nil
}

// lock keeps a second supervisor from guarding the same guests. The lock ends
// with the process.
func (p *Process) lock() error {
	f, err := p.root.OpenFile(lockName, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("lock the supervisor's directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return errors.Join(fmt.Errorf("another supervisor uses %s: %w", p.config.Dir, err), f.Close())
	}
	p.locked = f
	return nil
}

func (p *Process) leftovers() ([]supervisor.Leftover, error) {
	raw, err := p.root.ReadFile(leftoversName)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var all []kept
	if err == nil {
		err = json.Unmarshal(raw, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the previous supervisor's VMs: %w", err)
	}
	out := make([]supervisor.Leftover, 0, len(all))
	for _, k := range all {
		out = append(out, k.Leftover)
		p.reach[key{k.VM, k.Gen}] = k
	}
	return out, nil
}

// Run supervises until the context ends. Then it ends the guests that are left, which another
// supervisor would not trust, and the host may take its time, as to shut down: nothing is
// guarded there before another one has begun. An error leaves guests as they are: the
// next supervisor ends them, or the watchdog bites.
func (p *Process) Run(until context.Context) error {
	defer p.close()
	ctx, cancel := context.WithCancel(context.WithoutCancel(until))
	defer cancel()
	listener, err := p.listen(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = listener.Close() }()
	if err := p.step(ctx, supervisor.Tick{}); err != nil { // so that no agent is told of a watchdog that is yet to be opened
		return err
	}
	ticker := time.NewTicker(tickEvery)
	defer ticker.Stop()
	due := time.NewTimer(0)
	defer due.Stop()
	end, late := until.Done(), (<-chan time.Time)(nil)
	for {
		var err error
		select {
		case <-end:
			end, late, p.ending = nil, time.After(endWait), true
			if p.session != nil {
				p.session.say(p.status(), 0)
			}
		case <-late:
			return fmt.Errorf("%d VMs did not stop; the watchdog will reset this host unless another supervisor starts", len(p.core.Guests()))
		case err = <-p.failed:
		case <-ticker.C:
			err = p.step(ctx, supervisor.Tick{})
		case <-due.C:
			err = p.step(ctx, supervisor.Tick{})
		case k := <-p.ended:
			delete(p.dying, k)
		case in := <-p.in:
			err = p.take(ctx, in)
		}
		if err == nil && p.ending {
			if err = p.endGuests(ctx); err == nil && len(p.core.Guests()) == 0 {
				return p.rest()
			}
		}
		if err != nil {
			return err
		}
		now := Boottime()
		if at, ok := p.core.Next(now); ok {
			due.Reset(at - now)
		}
	}
}

// close unlocks explicitly, because a barrier that is just being started still shares the file.
func (p *Process) close() {
	_ = unix.Flock(int(p.locked.Fd()), unix.LOCK_UN)
	_ = p.locked.Close()
	_ = p.root.Close()
}

// endGuests has all guests killed that have come into being. Of the others the agent
// tells what becomes of them.
func (p *Process) endGuests(ctx context.Context) error {
	for _, g := range p.core.Guests() {
		if g.Unborn {
			continue
		}
		if err := p.step(ctx, supervisor.Release{VM: g.VM, Gen: g.Gen}); err != nil {
			return err
		}
	}
	return nil
}

// rest gives a host without guests the time to shut down.
func (p *Process) rest() error {
	if w, ok := p.watchdog.(Disarmer); ok {
		return w.Disarm()
	}
	if w, ok := p.watchdog.(Resting); ok {
		return w.Rest()
	}
	return nil
}

// take takes in what came from outside.
func (p *Process) take(ctx context.Context, in input) error {
	switch {
	case in.hello:
		if p.session != nil {
			p.session.end()
		}
		p.session = in.from
		p.session.say(p.status(), 0)
		return nil
	case in.from != nil && in.from != p.session:
		return nil // it was replaced
	}
	if g, ok := in.event.(supervisor.Guard); ok {
		if p.ending {
			p.refuse(in, g, "the supervisor is stopping")
			return nil
		}
		if len(p.core.Guests()) >= guestsMax {
			p.refuse(in, g, fmt.Sprintf("the limit of %d supervised VMs is reached", guestsMax))
			return nil
		}
		if err := p.makeRoom(g, *in.reach); err != nil {
			p.refuse(in, g, "a previous instance of the VM has not stopped yet: "+err.Error())
			return nil
		}
	}
	if err := p.step(ctx, in.event); err != nil {
		return err
	}
	if in.from != nil {
		p.session.say(p.status(), in.n)
	}
	return nil
}

// makeRoom forgets where an earlier run of the guest was: it may be started at the
// same place, and that the earlier one is gone must not be taken for its end. While
// that one is guarded its cell is all that can tell its end, and package supervisor
// refuses the guard.
func (p *Process) makeRoom(g supervisor.Guard, reach kept) error {
	if slices.ContainsFunc(p.core.Guests(), func(have supervisor.Leftover) bool { return have.VM == g.VM }) {
		return nil
	}
	if err := p.config.Cells.Clear(reach.Cell); err != nil {
		return err
	}
	p.prune()
	p.reach[key{g.VM, g.Gen}] = reach
	return nil
}

// refuse answers a guard that is not even asked for.
func (p *Process) refuse(in input, g supervisor.Guard, reason string) {
	p.session.answer(answer{VM: g.VM, Gen: g.Gen, Reason: reason})
	p.session.say(p.status(), in.n)
}

// prune forgets where guests were that are gone.
func (p *Process) prune() {
	if len(p.reach) < reachMax {
		return
	}
	guarded := map[key]bool{}
	for _, g := range p.core.Guests() {
		guarded[key{g.VM, g.Gen}] = true
	}
	for k := range p.reach {
		if !guarded[k] {
			delete(p.reach, k)
		}
	}
}

// step asks what is to be done, remembers what is guarded, and does it.
func (p *Process) step(ctx context.Context, e supervisor.Event) error {
	if err := p.noteFiles(ctx, e); err != nil {
		return err
	}
	now := Boottime()
	effects := p.core.Step(now, e)
	changed, err := p.keep()
	if err != nil {
		return err
	}
	p.summarize(now)
	_, routine := e.(supervisor.Stay) // it follows every round of a standby
	for _, effect := range effects {
		if resume, ok := effect.(supervisor.Resume); ok && !routine {
			p.config.Log.Info("resuming VM", "vm", resume.VM, "gen", resume.Gen)
		}
		if err := p.carryOut(ctx, now, effect); err != nil {
			return err
		}
	}
	if !p.opened && p.core.Safe(Boottime()) {
		p.open()
		changed = true
	}
	if changed && p.session != nil {
		p.session.say(p.status(), 0)
	}
	return nil
}

// open opens the watchdog. A supervisor that fails before, however often it is started
// again, puts no reset off.
func (p *Process) open() {
	p.opened, p.problem = true, ""
	w, err := p.config.Watchdog()
	if err != nil {
		p.problem = err.Error()
		p.config.Log.Error("the watchdog is unusable; this node's VMs will not fail over", "petted", w != nil, "error", err)
	} else {
		p.config.Log.Info("watchdog armed", "name", w.Name(), "timeout", w.Timeout())
		p.core.Watched(w.Timeout())
	}
	p.watchdog = w
}

// keep writes down what is guarded. Nothing that follows from it is done before.
func (p *Process) keep() (changed bool, err error) {
	guests := p.core.Guests()
	if slices.Equal(guests, p.written) {
		return false, nil
	}
	all := make([]kept, 0, len(guests))
	here := map[key]bool{}
	for _, g := range guests {
		k := key{g.VM, g.Gen}
		here[k] = true
		one := p.reach[k]
		one.Leftover = g
		all = append(all, one)
	}
	for k, m := range p.monitors {
		if !here[k] {
			m.end()
			delete(p.monitors, k)
		}
	}
	raw, err := json.Marshal(all)
	if err == nil {
		err = p.root.WriteFile(leftoversName+".new", raw, 0o600)
	}
	if err == nil {
		err = p.root.Rename(leftoversName+".new", leftoversName)
	}
	if err != nil {
		return false, fmt.Errorf("save the list of supervised VMs: %w", err)
	}
	p.written = guests
	return true, nil
}

func (p *Process) carryOut(ctx context.Context, decided time.Duration, effect supervisor.Effect) error {
	switch e := effect.(type) {
	case supervisor.Pet:
		return p.pet(decided)
	case supervisor.Accepted:
		p.session.answer(answer{VM: e.VM, Gen: e.Gen, Accepted: true})
	case supervisor.Refused:
		p.session.answer(answer{VM: e.VM, Gen: e.Gen, Reason: e.Reason})
	case supervisor.Freeze:
		if slices.ContainsFunc(p.written, func(g supervisor.Leftover) bool { return g.VM == e.VM && g.Paused }) {
			p.config.Log.Info("pausing VM for a user", "vm", e.VM, "gen", e.Gen)
		} else {
			p.config.Log.Warn("freezing VM: the lease is about to expire", "vm", e.VM, "gen", e.Gen)
		}
		p.monitor(ctx, key{e.VM, e.Gen}).do(order{want: freeze, try: e.Try})
	case supervisor.Settle:
		p.monitor(ctx, key{e.VM, e.Gen}).do(order{want: settle, try: e.Try})
	case supervisor.Resume:
		p.monitor(ctx, key{e.VM, e.Gen}).do(order{})
	case supervisor.Kill:
		p.kill(ctx, key{e.VM, e.Gen})
	case supervisor.Drain:
		go p.drain(ctx, key{e.VM, e.Gen})
	}
	return nil
}

// pet pets the watchdog, unless this process stood still since that was decided. A
// supervisor without its watchdog ends: the next one opens it, and trusts no guest.
func (p *Process) pet(decided time.Duration) error {
	if p.watchdog == nil || Boottime()-decided > stalePet {
		return nil
	}
	if err := p.watchdog.Pet(); err != nil {
		return fmt.Errorf("send watchdog keepalive: %w", err)
	}
	return nil
}

func (p *Process) monitor(ctx context.Context, k key) *monitor {
	m := p.monitors[k]
	if m == nil {
		m = newMonitor(p.reach[k].Monitor)
		p.monitors[k] = m
		go m.run(ctx, func(o order) {
			in := input{event: supervisor.Frozen{VM: k.vm, Gen: k.gen, Try: o.try}}
			if o.want == settle {
				in.event = supervisor.Settled{VM: k.vm, Gen: k.gen, Try: o.try}
			}
			select {
			case p.in <- in:
			case <-ctx.Done():
			}
		})
	}
	return m
}

func (p *Process) status() supervisor.Status {
	s := supervisor.Status{Epoch: p.core.Epoch(), Length: p.core.Length(), Guests: p.core.Guests(), Watchdog: supervisor.Watchdog{Problem: p.problem}, Ending: p.ending}
	s.Limits, s.Pauses = true, true
	s.Drains = p.config.Barrier != nil
	if w := p.watchdog; w != nil && p.problem == "" {
		s.Watchdog = supervisor.Watchdog{Name: w.Name(), Timeout: w.Timeout()}
	}
	return s
}

// listen takes agents one after the other: the last one counts.
func (p *Process) listen(ctx context.Context) (net.Listener, error) {
	name := filepath.Join(p.config.Dir, SocketName)
	if err := os.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("create the supervisor's socket: %w", err)
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
	if err != nil {
		return nil, fmt.Errorf("create the supervisor's socket: %w", err)
	}
	if err := os.Chmod(name, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("create the supervisor's socket: %w", err), listener.Close())
	}
	go func() {
		for {
			conn, err := listener.AcceptUnix()
			if err != nil {
				if ctx.Err() == nil {
					p.failed <- fmt.Errorf("accept agent connection: %w", err)
				}
				return
			}
			go newSession(conn).serve(ctx, p.in)
		}
	}()
	return listener, nil
}
