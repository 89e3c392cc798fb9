package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins/dir"
)

const (
	downtimeGoal   = 1.0
	guestImage     = "bin/guest" // made by make guest
	guestPatience  = 4 * time.Minute
	movePatience   = 2 * time.Minute
	commitsCounted = 50
)

// downtimes moves a guest by debvisor, and its twin by virsh, between the same two
// daemons in turns. How long each stands still is told by libvirt's events: from
// the pause at the source to the first instruction at the destination.
func downtimes(ctx context.Context, b *bench) error {
	return b.withMovers(ctx, func(m *movers) error {
		if err := m.bootBoth(ctx, "128MiB"); err != nil {
			return err
		}
		return m.measure(ctx)
	})
}

// withMovers runs a measurement on three nodes with real libvirt and a shared pool.
func (b *bench) withMovers(ctx context.Context, measure func(*movers) error) error {
	return b.withMoversIn(ctx, "", measure)
}

// withMoversIn is withMovers in a directory; empty: a temporary one.
func (b *bench) withMoversIn(ctx context.Context, labDir string, measure func(*movers) error) (err error) {
	if why := lab.Unavailable(); why != nil {
		b.add("real guests", "not measured: "+why.Error(), "", true)
		return nil
	}
	guest, err := lab.TinyGuest(ctx, guestImage)
	if err != nil {
		return err
	}
	l, err := lab.Start(ctx, 3, lab.Config{Dir: labDir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := l.EnableMigrationTLS(ctx); err != nil {
		return err
	}
	args := []string{"--hypervisor", "libvirt", "--image", "tiny=" + guest.Disk}
	for _, socket := range l.Sockets() {
		args = append(args, "--libvirt-socket", socket)
	}
	defer func(dir string) { b.dir = dir }(b.dir)
	b.dir = l.Dir() // the paths of sockets are short
	d, err := b.startWhole(ctx, "moving", args...)
	if err != nil {
		return err
	}
	defer d.stop()
	m := &movers{bench: b, dev: d, lab: l, guest: guest, events: make(chan stirring, 256)}
	if err := m.prepare(ctx); err != nil {
		return err
	}
	return measure(m)
}

// stirring is a guest that was paused, or goes on.
type stirring struct {
	daemon int
	guest  string
	goesOn bool
	at     time.Time
}

// movers is the cluster, the VM that it moves, and the VM's twin that virsh moves.
type movers struct {
	bench   *bench
	dev     *dev
	lab     *lab.Lab
	guest   lab.Guest
	daemons []*libvirt.Libvirt
	events  chan stirring

	vm, twin       string // IDs
	vmAt, twinAt   int    // daemons
	twinName, sock string
	twinLog        string // of its serial console
}

// prepare connects to the daemons and creates the shared pool.
func (m *movers) prepare(ctx context.Context) error {
	for i := range m.lab.Nodes() {
		if err := m.listen(ctx, i); err != nil {
			return err
		}
	}
	pool := filepath.Join(m.bench.dir, "shared")
	if err := errors.Join(os.MkdirAll(pool, 0o711), os.WriteFile(filepath.Join(pool, dir.SharedMark), nil, 0o600)); err != nil {
		return err
	}
	return m.debvisor(ctx, "pool", "create", "everywhere", "--path", pool, "--shared")
}

// bootBoth boots the tiny guest twice on node1: as a VM and as its twin.
func (m *movers) bootBoth(ctx context.Context, memory string) error {
	if err := m.debvisor(ctx, "vm", "create", "moved", "--memory", memory, "--image", "tiny", "--pool", "everywhere"); err != nil {
		return err
	}
	if err := m.awaitVM(ctx); err != nil {
		return err
	}
	return m.makeTwin(ctx, "twin", m.guest.Disk)
}

// awaitVM blocks until the VM has booted and runs on node1.
func (m *movers) awaitVM(ctx context.Context) error {
	err := m.debvisor(ctx, "vm", "console", "moved", "--replay", "--no-input", "--until", "GUEST-READY", "--timeout", guestPatience.String())
	if err != nil {
		return err
	}
	i, err := m.instance(ctx)
	if err != nil {
		return err
	}
	m.vm = i.Name
	if i.Owner != "node1" {
		return m.moveVM(ctx, 0)
	}
	return nil
}

// listen takes the events of a daemon.
func (m *movers) listen(ctx context.Context, i int) error {
	c := libvirt.NewWithDialer(dialers.NewLocal(dialers.WithSocket(m.lab.Sockets()[i])))
	if err := c.Connect(); err != nil {
		return err
	}
	m.daemons = append(m.daemons, c)
	events, err := c.LifecycleEvents(ctx)
	if err != nil {
		return err
	}
	go func() { // ends with the daemon
		for e := range events {
			kind := libvirt.DomainEventType(e.Event)
			if kind == libvirt.DomainEventSuspended || kind == libvirt.DomainEventResumed {
				m.events <- stirring{daemon: i, guest: uuid.UUID(e.Dom.UUID).String(), goesOn: kind == libvirt.DomainEventResumed, at: time.Now()}
			}
		}
	}()
	return nil
}

func (m *movers) debvisor(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, m.bench.binary, args...)
	cmd.Env = append(os.Environ(), "DEBVISOR_ADDR="+strings.Join(m.dev.addresses, ","), "DEBVISOR_CACERT="+m.dev.ca, "DEBVISOR_KEY="+m.dev.key)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("debvisor %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}

func (m *movers) instance(ctx context.Context) (*api.Instance, error) {
	list, err := client.Resource[api.Instance](m.dev.client, api.KindInstance).All(ctx, client.ListOptions{})
	if err != nil {
		return nil, err
	}
	if len(list.Items) != 1 {
		return nil, fmt.Errorf("%d instances, want the one that is moved", len(list.Items))
	}
	return &list.Items[0], nil
}

// makeTwin boots a guest with the same definition, which debvisor does not know, on a copy of the image.
// Each change is a pattern in the definition and its replacement.
func (m *movers) makeTwin(ctx context.Context, name, image string, changes ...[2]string) error {
	m.twin, m.twinName, m.sock = uuid.NewString(), name, filepath.Join(m.bench.dir, "twin.sock")
	vm, err := m.daemons[0].DomainLookupByUUID(libvirt.UUID(uuid.MustParse(m.vm)))
	if err != nil {
		return fmt.Errorf("find the VM: %w", err)
	}
	text, err := m.daemons[0].DomainGetXMLDesc(vm, libvirt.DomainXMLInactive)
	if err != nil {
		return err
	}
	disk := filepath.Join(m.bench.dir, name+".qcow2")
	if out, err := exec.CommandContext(ctx, "qemu-img", "convert", "-O", "qcow2", image, disk).CombinedOutput(); err != nil {
		return fmt.Errorf("copy the disk: %w: %s", err, out)
	}
	for _, change := range append([][2]string{
		{`(?s)<metadata>.*</metadata>`, ""}, {`<name>[^<]*</name>`, "<name>" + m.twinName + "</name>"},
		{`(?s)(device='disk'>.*?<source file=')[^']*`, "${1}" + disk}, {regexp.QuoteMeta(m.vm), m.twin},
	}, changes...) {
		pattern := regexp.MustCompile(change[0])
		if !pattern.MatchString(text) {
			return fmt.Errorf("the VM's definition does not match %s: %s", pattern, text)
		}
		text = pattern.ReplaceAllString(text, change[1])
	}
	for _, path := range regexp.MustCompile(`'(/[^']*`+m.twin+`[^']*)'`).FindAllStringSubmatch(text, -1) {
		if err := os.MkdirAll(filepath.Dir(path[1]), 0o711); err != nil {
			return err
		}
		if strings.HasSuffix(path[1], ".log") {
			m.twinLog = path[1]
		}
	}
	defined, err := m.daemons[0].DomainDefineXML(text)
	if err != nil {
		return fmt.Errorf("define the twin: %w", err)
	}
	if err := m.daemons[0].DomainCreate(defined); err != nil {
		return fmt.Errorf("start the twin: %w", err)
	}
	return until(ctx, guestPatience, "the twin is ready", func() (bool, error) {
		raw, err := os.ReadFile(m.twinLog)
		return strings.Contains(string(raw), "GUEST-READY"), err
	})
}

// until polls a condition; an error is what it says when it does not hold in time.
func until(ctx context.Context, patience time.Duration, what string, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		ok, err := holds()
		if ok {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: not within %v: %w", what, patience, errors.Join(err, ctx.Err()))
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// measure moves both in turns.
func (m *movers) measure(ctx context.Context) error {
	commit, err := m.commit(ctx)
	if err != nil {
		return err
	}
	var ours, theirs, encrypted []time.Duration
	for range m.bench.moves {
		still, err := m.still(ctx, m.vm, &m.vmAt, m.moveVM)
		if err != nil {
			return fmt.Errorf("move by debvisor: %w", err)
		}
		ours = append(ours, still)
		if still, err = m.still(ctx, m.twin, &m.twinAt, m.moveTwin); err != nil {
			return fmt.Errorf("move by virsh: %w", err)
		}
		theirs = append(theirs, still)
		still, err = m.still(ctx, m.twin, &m.twinAt, m.moveTwinOverTLS)
		if err != nil {
			return fmt.Errorf("move by virsh over TLS: %w", err)
		}
		encrypted = append(encrypted, still)
	}
	our, their := median(ours), median(theirs)
	ratio := float64(our-commit) / float64(their)
	ms := func(d time.Duration) string { return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1000) }
	b := m.bench
	b.add(fmt.Sprintf("guest standing still, virsh migrate --live, median of %d", len(theirs)), ms(their), "", true)
	b.add("the same with --parallel --tls", ms(median(encrypted)), "", true)
	b.add(fmt.Sprintf("guest standing still, debvisor, median of %d", len(ours)), ms(our), "", true)
	b.add(fmt.Sprintf("one commit, median of %d", commitsCounted), ms(commit), "", true)
	b.add("guest standing still, less one commit, to virsh", fmt.Sprintf("%.2f", ratio), fmt.Sprintf("at most %.1f", downtimeGoal), ratio <= downtimeGoal)
	return nil
}

// commit is how long a write takes through the leader.
func (m *movers) commit(ctx context.Context) (time.Duration, error) {
	leader, err := m.dev.leader(ctx)
	if err != nil {
		return 0, err
	}
	l, err := m.dev.load(leader.Address)
	if err != nil {
		return 0, err
	}
	defer l.close()
	var took []time.Duration
	for n := range uint64(commitsCounted) {
		began := time.Now()
		if err := l.create(ctx, n); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	return median(took), nil
}

// still moves a guest from one of the two daemons to the other, and returns how
// long it stood still.
func (m *movers) still(ctx context.Context, guest string, at *int, move func(ctx context.Context, to int) error) (time.Duration, error) {
	for len(m.events) > 0 {
		<-m.events
	}
	from, to := *at, 1-*at
	if err := move(ctx, to); err != nil {
		return 0, err
	}
	*at = to
	return m.awaitPause(ctx, guest, from, to)
}

// awaitPause reads from the events how long a migration between two daemons paused a guest.
func (m *movers) awaitPause(ctx context.Context, guest string, from, to int) (time.Duration, error) {
	var paused time.Time
	for deadline := time.After(movePatience); ; {
		select {
		case e := <-m.events:
			switch {
			case e.guest != guest:
			case !e.goesOn && e.daemon == from && paused.IsZero():
				paused = e.at
			case e.goesOn && e.daemon == from: // that pause was not for the switchover
				paused = time.Time{}
			case e.goesOn && e.daemon == to && !paused.IsZero():
				return e.at.Sub(paused), nil
			}
		case <-deadline:
			return 0, errors.New("libvirt told of no pause and no going on")
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (m *movers) moveVM(ctx context.Context, to int) error {
	if err := m.debvisor(ctx, "vm", "migrate", "moved", "--to", m.lab.Nodes()[to].Name); err != nil {
		return err
	}
	return m.awaitSettled(ctx, to)
}

// awaitSettled blocks until a migration of the VM has left nothing behind.
func (m *movers) awaitSettled(ctx context.Context, to int) error {
	name := m.lab.Nodes()[to].Name
	return until(ctx, movePatience, "the VM is settled", func() (bool, error) {
		i, err := m.instance(ctx)
		if err != nil {
			return false, err
		}
		for at, daemon := range m.daemons {
			if _, gone := daemon.DomainLookupByUUID(libvirt.UUID(uuid.MustParse(m.vm))); at != to && gone == nil {
				return false, nil
			}
		}
		return i.Owner == name && i.State == api.InstanceRunning && i.Migration == nil, nil
	})
}

func (m *movers) moveTwin(ctx context.Context, to int) error {
	if err := os.Remove(m.sock); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return m.migrateTwin(ctx, to, "--migrateuri", "unix://"+m.sock)
}

func (m *movers) migrateTwin(ctx context.Context, to int, flags ...string) error {
	args := []string{"migrate", m.twinName, m.uri(to), "--live", "--unsafe", "--persistent", "--undefinesource"}
	return m.virsh(ctx, 1-to, append(args, flags...)...)
}

func (m *movers) uri(daemon int) string {
	return "qemu+unix:///system?socket=" + m.lab.Sockets()[daemon]
}

func (m *movers) virsh(ctx context.Context, daemon int, args ...string) error {
	_, err := runAll(ctx, nil, append([]string{"virsh", "-c", m.uri(daemon)}, args...))
	return err
}
