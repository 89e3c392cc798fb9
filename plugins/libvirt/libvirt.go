// Package libvirt runs guests with libvirt, on QEMU or Xen. It implements
// plugins.Hypervisor over libvirt's own protocol on a unix socket.
//
// Only domains whose metadata carries debvisor's mark with this cluster's ID
// are seen or touched. What belongs to a guest beside its volumes (seed,
// firmware variables, console log) lies in Config.StateDir/ID.
package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// DefaultSocket is where Debian's libvirtd listens.
const DefaultSocket = "/run/libvirt/libvirt-sock"

// How guests are to be executed.
const (
	AccelAuto = "auto" // kvm, or tcg on a node where kvm has never worked
	AccelKVM  = "kvm"  // kvm or not at all
	AccelTCG  = "tcg"  // software emulation
	AccelXen  = "xen"  // Xen, through libvirt's libxl driver; AccelAuto never chooses it
)

// Config says which daemon to use and how. ClusterID and StateDir are needed.
type Config struct {
	Socket      string   // path of the daemon's unix socket; empty: SocketFor(Accel)
	ClusterID   string   // the mark of our domains
	StateDir    string   // absolute; made when missing; QEMU must be able to enter it
	Accel       string   // AccelAuto (or empty), AccelKVM, AccelTCG or AccelXen
	FirmwareDir string   // of UEFI; empty: where Debian's package ovmf puts it
	Guard       []string // program and first arguments that run Guard; nil: guests are not frozen
	LeaseDir    string   // in memory: where a supervisor finds guests under a lease; empty: none is started
	QemuNBD     string   // path of qemu-nbd; empty: found in PATH
	ScratchDir  string   // for the scratch files of captures; empty: StateDir, or the one that a capture offers
	GuestDirs   []string // directories that Probe creates, and closes to all but their owner and QEMU's group
	Logger      hclog.Logger

	// Snapshots is what keeps snapshots of disks that are no files, by the kind of
	// their source. Others cannot be snapshot.
	Snapshots plugins.SnapshotKinds
}

// Hypervisor talks to one libvirt daemon and connects anew when the
// connection broke. It is safe for use from several goroutines.
type Hypervisor struct {
	config Config
	guards guards
	xen    xenState
	// unplugsAll lets guests in software emulation give CPUs back, for tests of how.
	unplugsAll bool
	// alwaysLive lets tests migrate emulated guests without a pause, as with KVM.
	alwaysLive bool
	// offerKVM replaces offeredKVM in tests.
	offerKVM func() (*acceleration, error)

	locks locks // per domain: Start, Stop's end and Remove exclude each other

	offlineFills sync.Map // *offlineFill, by the path of the disk

	arrivedRecords sync.Map       // diskRecords that are not marks yet, by the ID of the guest
	adopting       sync.WaitGroup // see adoptRecordsSoon

	throttled  sync.Map       // the paths that block jobs under throttleJob write
	throttling sync.WaitGroup // see throttleJob

	scratch scratchSpace

	agentLocks locks // per domain: held during a call to its guest agent

	lastTPMDir atomic.Pointer[string] // see knownTPMDir

	mu sync.Mutex // guards below

	mainConn  sharedConn
	agentConn sharedConn // for calls that wait for a guest agent

	closed   bool
	arriving map[string]arriving // guests that Receive waits for
	accel    *acceleration
	check    *accelCheck            // nil: none is running
	ours     map[string]int         // vCPUs at the last listing, or 0, by the IDs of domains seen with our mark
	mute     map[string]muted       // guests whose agent did not answer lately
	lines    map[string]*serialLine // opened consoles

	linesEnded map[string]time.Time // guests whose console broke a moment ago
	still      map[string]struct{}  // guests that stand still for a snapshot that is being taken

	disks plugins.SnapshotKinds // what keeps snapshots of guests' disks
}

var _ plugins.Hypervisor = (*Hypervisor)(nil)

// Open checks the configuration. It does not connect: a daemon that is down
// now may come later, and Probe says what is wrong with it.
func Open(config Config) (*Hypervisor, error) {
	if config.Socket == "" {
		config.Socket = SocketFor(config.Accel)
	}
	if config.Accel == "" {
		config.Accel = AccelAuto
	}
	if config.FirmwareDir == "" {
		config.FirmwareDir = defaultFirmwareDir
	}
	if config.Logger == nil {
		config.Logger = hclog.NewNullLogger()
	}
	switch {
	case !slices.Contains([]string{AccelAuto, AccelKVM, AccelTCG, AccelXen}, config.Accel):
		return nil, api.Invalid("accel", "invalid value %q", config.Accel).Allow("auto, kvm, tcg, xen")
	case config.ClusterID == "":
		return nil, api.Invalid("cluster_id", "is required").Allow("the cluster's UUID")
	case !filepath.IsAbs(config.Socket):
		return nil, api.Invalid("socket", "invalid value %q", config.Socket).Allow("an absolute path")
	case !filepath.IsAbs(config.StateDir):
		return nil, api.Invalid("state_dir", "invalid value %q", config.StateDir).Allow("an absolute directory path")
	}
	// QEMU runs as another user and has to reach the files by name; it cannot list them.
	if err := os.MkdirAll(config.StateDir, 0o711); err != nil { // #nosec G301 -- QEMU, as another user, passes through
		return nil, fmt.Errorf("create state directory: %w", err)
	}
	if excess := len(filepath.Join(config.StateDir, "m-01234567", channelMemory)) - socketPathMax; excess > 0 { // see socketDir
		config.Logger.Warn("data_dir is too long for Unix sockets, so live migrations, live restores, standby rounds and backups of "+
			"running VMs will fail; move it to a shorter path", "excess_bytes", excess)
	}
	disks := plugins.SnapshotKinds{plugins.SourceFile: images{}}
	maps.Copy(disks, config.Snapshots)
	h := &Hypervisor{
		still: map[string]struct{}{}, disks: disks, config: config, locks: locks{held: map[string]*lock{}},
		ours: map[string]int{}, mute: map[string]muted{}, lines: map[string]*serialLine{}, linesEnded: map[string]time.Time{},
		agentLocks: locks{held: map[string]*lock{}},
		agentConn:  sharedConn{timeout: agentCallTimeout},
	}
	disks[sourceVariables] = variables{h}
	return h, nil
}

// Close implements plugins.Hypervisor. Consoles and event channels end.
func (h *Hypervisor) Close() error {
	h.mu.Lock()
	h.closed = true
	for _, c := range []*conn{h.mainConn.conn, h.agentConn.conn} {
		if c != nil {
			c.close()
		}
	}
	open, check := slices.Collect(maps.Values(h.lines)), h.check
	h.mu.Unlock()
	if check != nil {
		check.cancel()
		<-check.done
	}
	for _, l := range open {
		l.end()
	}
	for _, l := range open {
		<-l.done // within farewellTimeout
	}
	for id := range h.scratch.guests.Range {
		h.scratch.end(id.(string))
	}
	h.adopting.Wait()
	h.throttling.Wait()
	return nil
}

func errClosed() error {
	return api.Errorf(api.CodeUnavailable, "the hypervisor adapter is closed")
}

// connect returns the living connection, or dials. One caller dials, the
// others wait for it.
func (h *Hypervisor) connect(ctx context.Context) (*conn, error) {
	return h.connectShared(ctx, &h.mainConn)
}

// connectShared is connect for any of the shared connections.
func (h *Hypervisor) connectShared(ctx context.Context, s *sharedConn) (*conn, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		h.mu.Lock()
		switch {
		case h.closed:
			h.mu.Unlock()
			return nil, errClosed()
		case s.conn != nil && s.conn.alive():
			c := s.conn
			h.mu.Unlock()
			return c, nil
		case s.dialed == nil:
			s.dialed = make(chan struct{})
			h.mu.Unlock()
			return h.dial(ctx, s)
		}
		wait := s.dialed
		h.mu.Unlock()
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (h *Hypervisor) dial(ctx context.Context, s *sharedConn) (*conn, error) {
	c, err := h.dialOwn(ctx)
	h.mu.Lock()
	defer h.mu.Unlock()
	close(s.dialed)
	s.dialed = nil
	if err != nil {
		return nil, err
	}
	if h.closed {
		c.close()
		return nil, errClosed()
	}
	h.config.Logger.Info("connected to libvirt", "socket", h.config.Socket)
	c.patience = cmp.Or(s.timeout, c.patience)
	s.conn = c
	return c, nil
}

// locks hands out one lock per domain whose waiters can give up.
type locks struct {
	mu   sync.Mutex // guards held
	held map[string]*lock
}

type lock struct {
	token chan struct{}
	users int
}

// take blocks until nobody else holds id, or ctx ends.
func (l *locks) take(ctx context.Context, id string) (release func(), err error) {
	l.mu.Lock()
	k := l.held[id]
	if k == nil {
		k = &lock{token: make(chan struct{}, 1)}
		l.held[id] = k
	}
	k.users++
	l.mu.Unlock()
	leave := func() { l.leave(id, k) }
	select {
	case k.token <- struct{}{}:
		return func() { <-k.token; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}

// try is take that does not wait: nil while somebody else holds id.
func (l *locks) try(id string) (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held[id] != nil {
		return nil
	}
	k := &lock{token: make(chan struct{}, 1), users: 1}
	k.token <- struct{}{}
	l.held[id] = k
	return func() { <-k.token; l.leave(id, k) }
}

func (l *locks) leave(id string, k *lock) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k.users--; k.users == 0 {
		delete(l.held, id)
	}
}

// exclusive runs body while no other change of the domain runs. It returns
// early when ctx ends; body goes on to its next check of ctx and keeps the lock
// until then, so that a later change cannot overtake it.
func (h *Hypervisor) exclusive(ctx context.Context, id string, body func(context.Context) error) error {
	release, err := h.locks.take(ctx, id)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		defer release()
		done <- body(ctx)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
