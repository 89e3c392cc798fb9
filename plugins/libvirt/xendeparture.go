package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/vishvananda/netlink"
	"golang.org/x/time/rate"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// libvirt's Xen driver cleans up nothing when a migration fails or its client dies: the domain's job stays, and a guest that Xen
// has suspended is reported as running and is never resumed. These files in the guest's directory say what may be left to do.
const (
	xenLeavingFile  = "leaving"
	xenArrivingFile = "arriving"
)

const (
	xenMigrationFlags = libvirt.MigrateLive | libvirt.MigratePersistDest | libvirt.MigratePaused
	// xenTailBytes is the END record of Xen's stream. The target opens no disk before it has read it.
	xenTailBytes = 8
)

func stringParam(name, value string) []libvirt.TypedParam {
	return []libvirt.TypedParam{{Field: name, Value: *libvirt.NewTypedParamValueString(value)}}
}

// inXenMigration reports whether a migration has left the guest waiting for Continue or Stop.
func (h *Hypervisor) inXenMigration(id string) bool {
	_, copying := h.xen.copying.Load(id)
	return !copying && fileExists(h.guestFile(id, xenLeavingFile)) || fileExists(h.guestFile(id, xenArrivingFile))
}

func (h *Hypervisor) forgetXenMigration(id string) error {
	return errors.Join(os.RemoveAll(h.guestFile(id, xenLeavingFile)), os.RemoveAll(h.guestFile(id, xenArrivingFile)))
}

// checkShadowPaging refuses if Xen cannot track the pages that a PV guest changes. Debian's build cannot.
func checkShadowPaging(ctx context.Context) error {
	features, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xl", "info", "virt_caps")
	if err != nil || slices.Contains(strings.Fields(string(features)), "shadow") {
		return err
	}
	return api.Errorf(api.CodeConflict, "a PV guest cannot migrate live, because this node's Xen was built without shadow paging").
		Do("stop the VM and migrate it offline, or set xen_mode to pvh")
}

// sendXen is the rest of Send, once the target has accepted the guest. keep stops the end of ctx from cutting the control stream.
func (s *departure) sendXen(ctx context.Context, f *found, keep func() bool) error {
	h, id := s.h, s.out.ID
	h.xen.copying.Store(id, true)
	defer h.xen.copying.Delete(id)
	if err := writeFile(h.guestFile(id, xenLeavingFile), nil); err != nil {
		return err
	}
	err := s.crossXen(ctx, f)
	if err != nil || !keep() {
		err = s.cutShort(ctx, err)
	} else {
		err = s.out.Commit(ctx, func() time.Duration { return time.Since(s.began) })
	}
	if errors.Is(err, plugins.ErrUndecided) {
		return err
	}
	held, cancel := context.WithTimeout(context.WithoutCancel(ctx), xenCallTimeout)
	defer cancel()
	if err == nil {
		if _, err := h.Stop(held, id, 0); err != nil {
			h.config.Logger.Warn("cannot remove the suspended copy of a migrated VM", "id", id, "error", err)
		}
		return nil
	}
	if err := h.Continue(held, id, s.out.Gen); err != nil {
		h.config.Logger.Warn("cannot resume the VM after a failed migration", "id", id, "error", err)
	}
	return err
}

// crossXen leaves the guest suspended here and paused at the target.
func (s *departure) crossXen(ctx context.Context, f *found) error {
	var cookie []byte
	err := s.own.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) (err error) {
		cookie, _, err = l.DomainMigrateBegin3Params(s.domain, nil, uint32(xenMigrationFlags))
		return err
	})
	if err != nil {
		return errors.Join(err, s.h.forgetXenMigration(s.out.ID)) // a job that exists is not ours
	}
	answer, err := s.talk.ask(message{Prepare: &migrationPrepare{Cookie: cookie}})
	if err != nil {
		return err
	}
	if answer.Prepared == nil {
		return unexpected()
	}
	remote, err := s.out.Dial(ctx, channelMemory)
	if err != nil {
		return err
	}
	defer func() { _ = remote.Close() }()
	defer context.AfterFunc(ctx, func() { _ = remote.Close() })()
	if err := s.streamXen(ctx, f, remote); err != nil {
		_, theirs := s.talk.ask(message{Finish: &migrationFinish{Cancelled: true}})
		return errors.Join(err, theirs)
	}
	answer, err = s.talk.ask(message{Finish: &migrationFinish{}})
	if err == nil && answer.Arrived == nil {
		return unexpected()
	}
	return err
}

// streamXen copies the guest to remote. libxl sends only to a TCP address, and stops only when that connection breaks.
func (s *departure) streamXen(ctx context.Context, f *found, remote io.Writer) error {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("listen for libvirt: %w", err)
	}
	performed := make(chan error, 1)
	go func() {
		uri := stringParam(libvirt.MigrateParamURI, "tcp://"+l.Addr().String())
		_, err := s.own.api.DomainMigratePerform3Params(s.domain, nil, uri, nil, xenMigrationFlags)
		performed <- translate(err)
		_ = l.Close()
	}()
	var tail []byte
	local, err := acceptRoot(l)
	if err == nil {
		stop := context.AfterFunc(ctx, func() { _ = local.Close() })
		tail, err = s.copyAllButTail(ctx, remote, local, f.xml.essentials().MemoryKiB*api.KiB)
		stop()
		_ = local.Close()
	}
	if err := errors.Join(<-performed, err); err != nil {
		return err
	}
	s.began = time.Now()
	s.h.xen.copying.Delete(s.out.ID)
	if !f.xml.hvm() { // libxl does this only for an HVM guest
		if err := s.h.withXenQEMU(ctx, f, releaseDisks); err != nil {
			return err
		}
	}
	_, err = remote.Write(tail)
	return err
}

// releaseDisks makes QEMU write its last byte to the disks until "cont". A flush is not enough: QEMU would write the lazy
// refcounts of a qcow2 file when it ends, over those of the target.
func releaseDisks(s *qmpSession) error {
	if err := s.ask("stop", nil, nil); err != nil {
		return err
	}
	return s.ask("blockdev-set-active", map[string]bool{"active": false}, nil)
}

// acceptRoot returns the first connection from root, and closes the listener. Other local users must not supply a guest's memory.
func acceptRoot(l net.Listener) (net.Conn, error) {
	defer func() { _ = l.Close() }()
	for {
		c, err := l.Accept()
		if err != nil {
			return nil, err
		}
		// A socket that was already closed has no inode, and its user reads as 0.
		peer, err := netlink.SocketGet(c.RemoteAddr(), c.LocalAddr())
		if err == nil && peer.UID == 0 && peer.INode != 0 {
			return c, nil
		}
		_ = c.Close()
		if err != nil {
			return nil, fmt.Errorf("identify the sender of the migration stream: %w", err)
		}
	}
}

// copyAllButTail applies the bandwidth limit and reports progress. Xen does not say how much it will send again.
func (s *departure) copyAllButTail(ctx context.Context, to io.Writer, from io.Reader, memoryBytes int64) (tail []byte, err error) {
	limiter := rate.NewLimiter(rate.Inf, carryBytes)
	if s.out.BandwidthMax > 0 {
		limiter.SetLimit(rate.Limit(s.out.BandwidthMax))
	}
	progress := plugins.Progress{TotalBytes: memoryBytes, LeftBytes: memoryBytes}
	report := rate.Sometimes{Interval: statsEvery}
	buffer := make([]byte, carryBytes)
	for held := 0; ; {
		n, readErr := from.Read(buffer[held:])
		ready := max(0, held+n-xenTailBytes)
		if err := limiter.WaitN(ctx, ready); err != nil {
			return nil, err
		}
		if _, err := to.Write(buffer[:ready]); err != nil {
			return nil, err
		}
		held = copy(buffer, buffer[ready:held+n])
		if errors.Is(readErr, io.EOF) {
			return buffer[:held], nil
		}
		if readErr != nil {
			return nil, readErr
		}
		progress.LeftBytes = max(0, progress.LeftBytes-int64(ready))
		report.Do(func() { s.out.Tell(progress) })
	}
}

// endXenMigrationJob ends the job that a migration has left, which blocks every other change of the domain.
func (h *Hypervisor) endXenMigrationJob(ctx context.Context, c *conn, f *found) error {
	id := f.xml.UUID
	busy, err := hasJob(ctx, c, f.handle)
	switch {
	case !busy:
		return err
	case fileExists(h.guestFile(id, xenLeavingFile)) && !f.inTransition:
		return c.call(ctx, func(l *libvirt.Libvirt) error {
			return l.DomainMigrateConfirm3Params(f.handle, nil, nil, uint32(xenMigrationFlags), 1)
		})
	case fileExists(h.guestFile(id, xenArrivingFile)) && !h.expects(id):
		_ = finishXen(ctx, c, f.xml.Name, true) // it reports the cancellation as an error
	}
	return nil
}

// resumeXenSource lets a guest run again that did not leave.
func (h *Hypervisor) resumeXenSource(ctx context.Context, c *conn, f *found) error {
	if f.inTransition { // it reboots or shuts down, so it is not suspended
		return h.forgetXenMigration(f.xml.UUID)
	}
	if err := h.endXenMigrationJob(ctx, c, f); err != nil {
		return err
	}
	listing, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xl", "list", f.xml.ID)
	if err != nil {
		return err
	}
	switch shutdownCode(string(listing)) {
	case "--":
	case "ss":
		err = h.wakeXen(ctx, c, f)
	default: // the guest ended during the migration, and libvirt has dropped that event
		err = h.destroyXen(ctx, c, f)
	}
	if err != nil {
		return err
	}
	return h.forgetXenMigration(f.xml.UUID)
}

// shutdownCode returns two letters of a domain's state in the output of xl list: "--" if it is alive or the output is not
// understood, "ss" if it is suspended.
func shutdownCode(listing string) string {
	fields := strings.Fields(listing)
	if len(fields) < 2 {
		return "--"
	}
	state := fields[len(fields)-2]
	if len(state) != len("rbpscd") || state[3] != 's' {
		return "--"
	}
	return state[3:5]
}

// wakeXen resumes a suspended guest. libxl reports only a domain's first shutdown, which the suspension has used up, and
// libvirt subscribes again only when it wakes a guest itself. So the guest is suspended and woken once more through libvirt.
func (h *Hypervisor) wakeXen(ctx context.Context, c *conn, f *found) error {
	if !f.xml.hvm() {
		if err := h.askXenQEMU(ctx, f, "cont", nil, nil); err != nil {
			return err
		}
	}
	wake := func(l *libvirt.Libvirt) error { return l.DomainPmWakeup(f.handle, 0) }
	if err := c.call(ctx, wake); api.CodeOf(err) != api.CodeConflict {
		return err // libvirt knew of the suspension, e.g. after its restart
	}
	if _, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xl", "resume", f.xml.ID); err != nil {
		return api.Errorf(api.CodeUnavailable, "cannot resume the suspended VM: %v", err).Do("restart libvirt: systemctl restart libvirtd")
	}
	err := c.call(ctx, func(l *libvirt.Libvirt) error {
		return l.DomainPmSuspendForDuration(f.handle, uint32(libvirt.NodeSuspendTargetMem), 0, 0)
	})
	if err != nil {
		return fmt.Errorf("libvirt will miss the VM's next shutdown until libvirtd restarts: %w", err)
	}
	return c.call(ctx, wake)
}
