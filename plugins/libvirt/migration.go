package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// The migration follows libvirt's protocol version 3 (src/libvirt-domain.c,
// virDomainMigrateVersion3Full), with its five calls made where they belong: Begin,
// Perform and Confirm here, Prepare and Finish by the adapter of the other
// machine. Between them stands nothing but the caller's streams: no daemon talks
// to another, and neither QEMU listens for anything but a private socket.

// The streams besides the control stream, and their socket files.
const (
	channelMemory = "memory"
	channelDisks  = "disks"

	channelPages = "pages" // each further connection to the socket of the memory

	socketPathMax = 107       // of a unix socket (unix(7))
	carryBytes    = 256 << 10 // that are read and written at once
)

var _ plugins.Migrator = (*Hypervisor)(nil)

// Describe implements plugins.Migrator.
func (h *Hypervisor) Describe(ctx context.Context, id string) (plugins.GuestUse, error) {
	_, f, text, err := h.leaving(ctx, id)
	if err != nil {
		return plugins.GuestUse{}, err
	}
	d, err := parseElement(text)
	if err != nil {
		return plugins.GuestUse{}, err
	}
	use := plugins.GuestUse{Gen: f.mark.Gen, SpecRevision: f.mark.Revision, Machine: f.xml.OS.Type.Machine, Files: filesOf(d, h.guestDir(id))}
	for _, n := range f.xml.essentials().NICs {
		if n.Bridge != "" { // an interface elsewhere is immovable
			use.NICs = append(use.NICs, plugins.NICSpec{Bridge: n.Bridge, MAC: n.MAC})
		}
	}
	if found := immovable(d); len(found) > 0 {
		return use, api.Errorf(api.CodeConflict, "it has devices that cannot be migrated: %s", strings.Join(found, ", ")).
			On(api.KindVM, f.xml.Name).
			Do("detach them first")
	}
	if h.isXen() && f.xml.xenMode() == api.XenPV {
		return use, checkShadowPaging(ctx)
	}
	return use, nil
}

// Admit implements plugins.Migrator. A machine that QEMU here does not know, most often
// because it is older than the one there, is told by libvirt as a wrong argument.
func (h *Hypervisor) Admit(ctx context.Context, use plugins.GuestUse) error {
	if use.Machine == "" {
		return nil
	}
	c, err := h.connect(ctx)
	if err != nil {
		return err
	}
	if h.isXen() {
		return h.admitXen(ctx, c, use.Machine)
	}
	if err := h.admitSockets(ctx, c); err != nil {
		return err
	}
	accel, err := h.acceleration(ctx, c)
	if err != nil {
		return err
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		_, err := l.ConnectGetDomainCapabilities(libvirt.OptString{accel.emulator}, libvirt.OptString{accel.arch}, libvirt.OptString{use.Machine}, libvirt.OptString{accel.virtType}, 0)
		if e, said := errors.AsType[libvirt.Error](err); said && libvirt.ErrorNumber(e.Code) == libvirt.ErrInvalidArg {
			return api.Errorf(api.CodeConflict, "QEMU on the target node does not support the VM's machine type %s", api.CleanText(use.Machine,
				api.NameLengthMax)).
				Do("upgrade QEMU on that node, or choose another one")
		}
		return err
	})
}

func (h *Hypervisor) guestDir(id string) string { return filepath.Join(h.config.StateDir, id) }

// leaving finds a guest that runs, with its definition as it migrates.
func (h *Hypervisor) leaving(ctx context.Context, id string) (*conn, *found, string, error) {
	if err := plugins.CheckID(id); err != nil {
		return nil, nil, "", err
	}
	c, err := h.connect(ctx)
	if err != nil {
		return nil, nil, "", err
	}
	f, err := h.look(ctx, c, id)
	if err != nil {
		return nil, nil, "", err
	}
	if f == nil || f.state != libvirt.DomainRunning && f.state != libvirt.DomainBlocked {
		return nil, nil, "", api.Errorf(api.CodeConflict, "the VM is stopped or paused").On(api.KindVM, id).Do("start or resume it first")
	}
	if f.inTransition {
		return nil, nil, "", errInTransition(f)
	}
	if err := f.moves(); err != nil {
		return nil, nil, "", err
	}
	text, err := definition(ctx, c, f.handle, libvirt.DomainXMLMigratable|libvirt.DomainXMLSecure)
	if err == nil && h.isXen() {
		text, err = h.withXenPorts(text)
	}
	return c, f, text, err
}

func definition(ctx context.Context, c *conn, domain libvirt.Domain, flags libvirt.DomainXMLFlags) (text string, err error) {
	err = c.call(ctx, func(l *libvirt.Libvirt) error {
		text, err = l.DomainGetXMLDesc(domain, flags)
		return err
	})
	return text, err
}

// departure is one Send.
type departure struct {
	h       *Hypervisor
	out     plugins.Departure
	own     *conn // of this migration alone: its end gives the migration up
	shared  *conn
	domain  libvirt.Domain
	talk    *talk
	sockets *sockets
	flags   libvirt.DomainMigrateFlags
	params  []libvirt.TypedParam
	began   time.Time // of the guest's pause, as far as is known

	relayed      bool // this process copies the disks, and not libvirt
	takesRecords bool // the target accepts change records

	limit     atomic.Int64 // of the downtime, as it was last set; 0: it was not
	lateLooks atomic.Int64 // readings of the statistics after the first pass

	convergence convergence
	stall       error // why the migration is being aborted
}

// Send implements plugins.Migrator. Complete bitmaps reach the target: those of copied disks as change records,
// and QEMU stores those of shared disks before the target opens them.
func (h *Hypervisor) Send(ctx context.Context, out plugins.Departure) error {
	err := h.send(ctx, out)
	if err == nil || len(out.Copy) == 0 || h.isXen() || errors.Is(err, plugins.ErrUndecided) {
		return err
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	if failed := h.ReleaseDisks(last, out.ID, nil, false); failed != nil { // the next capture tries again
		h.config.Logger.Warn("cannot remove the mirrors of an aborted migration", "id", out.ID, "error", failed)
	}
	return err
}

func (h *Hypervisor) send(ctx context.Context, out plugins.Departure) error {
	shared, f, live, err := h.leaving(ctx, out.ID)
	if err != nil {
		return err
	}
	if f.mark.Gen != out.Gen {
		return api.Errorf(api.CodeConflict, "the VM is running with generation %d, not %d", f.mark.Gen, out.Gen).On(api.KindVM, f.xml.Name)
	}
	relay, err := h.prepareDeparture(ctx, f, len(out.Copy) > 0)
	if err != nil {
		return err
	}
	lasting, err := definition(ctx, shared, f.handle, libvirt.DomainXMLInactive|libvirt.DomainXMLSecure)
	if err != nil {
		return err
	}
	d, err := parseElement(live)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = out.Control.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	s := &departure{h: h, out: out, shared: shared, domain: f.handle, talk: newTalk(out.Control)}
	offer := &migrationOffer{Live: live, Lasting: lasting, Dir: h.guestDir(out.ID), Disks: targetsOf(d, out.Copy), Relay: relay}
	answer, err := s.talk.ask(message{Offer: offer})
	if err != nil {
		return s.cutShort(ctx, err)
	}
	if answer.Accepted == nil {
		return unexpected()
	}
	if s.own, err = h.dialOwn(ctx); err != nil {
		return err
	}
	defer s.own.close()
	if h.isXen() {
		return s.sendXen(ctx, f, stop)
	}
	s.own.patience = callTimeout + out.DowntimeLimit
	s.out.Connections, err = safeConnections(ctx, shared, out.Connections)
	if err != nil {
		return err
	}
	s.takesRecords = answer.Accepted.Relay
	s.relayed = answer.Accepted.Relay || out.Baseline != nil
	if s.sockets, err = h.listen(ctx, out, shared, s.relayed); err != nil {
		return err
	}
	defer s.sockets.close()
	s.prepareParams(answer.Accepted, targetsOf(d, out.Copy))
	if err := s.planPause(ctx, f.xml.Type != "kvm"); err != nil {
		return err
	}
	cookie, err := s.cross(ctx, f)
	if err != nil {
		return s.cutShort(ctx, err)
	}
	if !stop() {
		return s.confirm(cookie, ctx.Err())
	}
	err = out.Commit(ctx, func() time.Duration { return time.Since(s.began) })
	if errors.Is(err, plugins.ErrUndecided) {
		return err // the end of the connection leaves the guest paused
	}
	return s.confirm(cookie, err)
}

// prepareDeparture ends any capture, and reports whether this process can copy the disks. If it cannot read them safely, libvirt does.
func (h *Hypervisor) prepareDeparture(ctx context.Context, f *found, copies bool) (relay bool, _ error) {
	if h.isXen() && copies {
		return false, h.require(api.CapLiveDiskCopy)
	}
	if h.isXen() {
		return false, nil
	}
	readable := false
	err := h.exclusive(ctx, f.xml.UUID, func(ctx context.Context) error {
		if err := h.endTracking(ctx, f, noDisk); err != nil || !copies {
			return err
		}
		return h.withDisks(ctx, f.xml.UUID, f, func(ctx context.Context, g *guestDisks) error {
			readable = checkExport(ctx, g) == nil && h.admitSockets(ctx, g.m.conn) == nil
			return nil
		})
	})
	return err == nil && readable, err
}

// prepareParams settles the flags and parameters of all five calls.
func (s *departure) prepareParams(a *migrationAccepted, disks []string) {
	s.flags = libvirt.MigrateLive | libvirt.MigratePersistDest | libvirt.MigratePaused | libvirt.MigrateChangeProtection |
		libvirt.MigrateUnsafe // a pool that is declared to be shared is
	if s.out.AutoConverge {
		s.flags |= libvirt.MigrateAutoConverge
		s.params = append(s.params, throttleParams()...)
	}
	text := func(name, value string) {
		s.params = append(s.params, libvirt.TypedParam{Field: name, Value: *libvirt.NewTypedParamValueString(value)})
	}
	text(libvirt.MigrateParamDestXML, a.Live)
	text(libvirt.MigrateParamPersistXML, a.Lasting)
	text(libvirt.MigrateParamURI, "unix://"+s.sockets.memory)
	if len(disks) > 0 {
		s.flags |= libvirt.MigrateNonSharedDisk
		text(libvirt.MigrateParamDisksURI, "unix://"+s.sockets.disks)
		for _, dev := range disks {
			text(libvirt.MigrateParamMigrateDisks, dev)
		}
	}
	if s.out.Connections > 1 {
		s.flags |= libvirt.MigrateParallel
		s.params = append(s.params, connectionsParam(s.out.Connections))
	}
	if s.out.BandwidthMax > 0 {
		s.params = append(s.params, libvirt.TypedParam{Field: libvirt.MigrateParamBandwidth,
			Value: *libvirt.NewTypedParamValueUllong(uint64(max(1, s.out.BandwidthMax/api.MiB)))})
	}
}

// cross brings the guest to the other machine, where it is paused afterwards,
// as it is here. After an error the guest goes on here.
func (s *departure) cross(ctx context.Context, f *found) ([]byte, error) {
	var cookie []byte
	var dest string
	err := s.own.call(ctx, func(l *libvirt.Libvirt) (err error) {
		cookie, dest, err = l.DomainMigrateBegin3Params(s.domain, s.params, uint32(s.flags))
		return err
	})
	if err != nil {
		return nil, err
	}
	answer, err := s.talk.ask(message{Prepare: &migrationPrepare{Cookie: withoutBitmaps(cookie), XML: dest, Flags: uint32(s.flags),
		Connections: s.out.Connections}})
	if err != nil {
		return nil, err
	}
	if answer.Prepared == nil {
		return nil, unexpected()
	}
	for i := range s.params {
		if s.params[i].Field == libvirt.MigrateParamDestXML {
			s.params[i].Value = *libvirt.NewTypedParamValueString(dest)
		}
	}
	if !s.relayed && len(s.out.Copy) > 0 {
		if err := s.h.withDisks(ctx, s.out.ID, f, s.parkMarks); err != nil {
			return nil, err
		}
	}
	var finish migrationFinish
	var performed error
	if s.relayed {
		finish, performed = s.performRelayed(ctx, f, answer)
	} else {
		finish.Cookie, performed = s.perform(ctx, answer.Prepared.Cookie)
	}
	if ctx.Err() != nil { // the control stream has expired, and a failed write would make its end look like damage to TLS
		return nil, s.confirm(nil, ctx.Err())
	}
	finish.Cancelled = performed != nil
	silent := time.AfterFunc(2*finishWait, func() { _ = s.out.Control.SetDeadline(time.Now()) })
	answer, err = s.talk.ask(message{Finish: &finish})
	silent.Stop()
	if performed != nil && !s.began.IsZero() && answer.QEMUErrors != "" { // errors before the memory name their side already
		failed := api.Errorf(api.CodeUnavailable, "QEMU on the target node could not receive the VM: %s", answer.QEMUErrors)
		failed.Details = []*api.Error{api.Errorf(api.CodeUnavailable, "the source node reports: %v", performed)}
		performed = failed
		err = nil // the target only confirms the end
	}
	if err = errors.Join(performed, err); err == nil && answer.Arrived == nil {
		err = unexpected()
	}
	if err != nil {
		return nil, errors.Join(err, s.confirm(nil, nil, true))
	}
	return answer.Arrived.Cookie, nil
}

// confirm ends the migration here: with why the guest goes on executing, and
// without it the guest here is no more.
func (s *departure) confirm(cookie []byte, why error, cancelled ...bool) error {
	stays := int32(0)
	if why != nil || len(cancelled) > 0 {
		stays = 1
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	err := s.own.call(ctx, func(l *libvirt.Libvirt) error {
		return l.DomainMigrateConfirm3Params(s.domain, s.params, cookie, uint32(s.flags), stays)
	})
	if err != nil {
		s.h.config.Logger.Warn("cannot confirm the end of a migration", "id", s.out.ID, "stays", stays == 1, "error", err)
	}
	if why == nil && stays == 0 {
		return nil // it is the other machine's; what is left here is removed
	}
	return why
}

// cutShort prefers the reason for which a stream was closed.
func (s *departure) cutShort(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if s.stall != nil {
		return s.stall
	}
	if _, ok := errors.AsType[*api.Error](err); ok {
		return err
	}
	return api.Errorf(api.CodeUnavailable, "the migration was interrupted: %v", err).Do("it will be retried automatically")
}

// sockets are the private sockets of one migration, which the daemon and QEMU
// of this machine connect to.
type sockets struct {
	link, dir     string
	memory, disks string
	listeners     []net.Listener
	end           context.CancelFunc
	order         *channelOrder // at the destination
}

// socketDir makes a directory that only root and QEMU's user get into.
func (h *Hypervisor) socketDir(ctx context.Context, c *conn, id string) (*sockets, error) {
	s := &sockets{link: filepath.Join(h.config.StateDir, "m-"+id[:8]), order: newChannelOrder()}
	s.memory, s.disks = filepath.Join(s.link, channelMemory), filepath.Join(s.link, channelDisks)
	if len(s.memory) > socketPathMax {
		return nil, api.Errorf(api.CodeLimit, "a socket path would be %d bytes long", len(s.memory)).Allow("at most %d", socketPathMax).
			Do("give the node a data directory with a shorter path")
	}
	var err error
	if s.dir, err = linkSocketDir(s.link, "m-"+profilePrefix+id); err != nil {
		return nil, fmt.Errorf("create socket directory: %w", err)
	}
	if uid, gid, ok := qemuUser(ctx, c); ok {
		if err := os.Chown(s.dir, uid, gid); err != nil {
			return nil, errors.Join(fmt.Errorf("give QEMU access to the socket directory: %w", err), os.RemoveAll(s.dir), os.Remove(s.link))
		}
	}
	return s, nil
}

// listen makes the sockets here and carries what connects to the other end.
func (h *Hypervisor) listen(ctx context.Context, out plugins.Departure, c *conn, relayed bool) (*sockets, error) {
	s, err := h.socketDir(ctx, c, out.ID)
	if err != nil {
		return nil, err
	}
	carry, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.end = cancel
	paths := map[string]string{channelMemory: s.memory}
	if !relayed {
		paths[channelDisks] = s.disks
	}
	for channel, path := range paths {
		l, err := listenForQEMU(ctx, c, path)
		if err != nil {
			s.close()
			return nil, err
		}
		s.listeners = append(s.listeners, l)
		go h.carry(carry, l, channel, out.Dial)
	}
	return s, nil
}

// carry joins every connection of the listener with a stream to the other end,
// until the listener closes or ctx ends.
func (h *Hypervisor) carry(ctx context.Context, l net.Listener, channel string, dial streamDialer) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	fail := func(err error) {
		if ctx.Err() == nil {
			h.config.Logger.Warn("a migration stream has failed", "error", err)
		}
		end()
	}
	for n := 0; ; n++ {
		local, err := l.Accept()
		if err != nil {
			return
		}
		if nthChannel(channel, n) == channelPages {
			go carryPages(ctx, local, dial, fail)
			continue
		}
		go func() {
			remote, err := dial(ctx, channel)
			if err != nil {
				h.config.Logger.Warn("cannot open migration stream", "error", err)
				_ = local.Close()
				return
			}
			join(ctx, local, remote)
		}()
	}
}

func (s *sockets) close() {
	for _, l := range s.listeners {
		_ = l.Close()
	}
	if s.end != nil {
		s.end()
	}
	_ = os.Remove(s.link)
	_ = os.RemoveAll(s.dir) // a leftover is removed by the next migration of the guest
}

// join copies both ways until both ends have said all, or ctx ends, and closes
// both.
func join(ctx context.Context, a, b net.Conn) {
	closeBoth := func() { _ = a.Close(); _ = b.Close() }
	stop := context.AfterFunc(ctx, closeBoth)
	defer stop()
	defer closeBoth()
	done := make(chan struct{})
	go func() {
		defer close(done)
		carryAll(a, b)
		closeBoth()
	}()
	carryAll(b, a)
	closeBoth()
	<-done
}

// carryAll copies until either end has ended. The types are hidden, or io.Copy
// would leave the choice of the buffer to them.
func carryAll(to io.Writer, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, carryBytes))
}
