package libvirt

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/plugins"
)

const (
	xenCallTimeout = 5 * time.Minute // replaces callTimeout: Xen allocates and scrubs all of a guest's memory within a call
	xenToolTimeout = time.Minute     // of one run of xl or xenstore-write
	xenExitWait    = 2 * time.Second // that a listing waits for the QEMU of a stopped guest
	xenPollEvery   = 100 * time.Millisecond
	xenReadingsMax = 4 // of a domain whose state keeps changing
)

// readXen corrects the state that libvirt reported. Xen reboots a guest by destroying its domain and creating another, and
// libvirt says "shut off" meanwhile, exactly as after a shutdown. Only its job tells the two apart, so a guest counts as
// stopped if it was inactive both before and after a moment without a job.
func (h *Hypervisor) readXen(ctx context.Context, c *conn, f *found) error {
	f.inTransition = false
	for range xenReadingsMax {
		if f.executing() && f.xml.ID != "" {
			h.readXenPorts(f.xml)
			return nil
		}
		busy, err := hasJob(ctx, c, f.handle)
		if err != nil {
			return err
		}
		if busy || !h.awaitXenQEMU(ctx, f.xml.UUID, xenExitWait) {
			break
		}
		before := f.state
		if err := h.readReported(ctx, c, f); err != nil {
			return err
		}
		if f.state != before || f.xml.ID != "" {
			continue
		}
		if f.executing() { // libvirt keeps the state of a domain that vanished while the daemon was down
			f.setState(libvirt.DomainShutoff, int32(libvirt.DomainShutoffCrashed))
		}
		return nil
	}
	f.inTransition = true
	f.setState(libvirt.DomainRunning, int32(libvirt.DomainRunningBooted))
	if _, starting := h.xen.starting.Load(f.xml.UUID); starting {
		f.setState(libvirt.DomainPaused, int32(libvirt.DomainPausedStartingUp))
	}
	h.readXenPorts(f.xml)
	return nil
}

func (f *found) setState(state libvirt.DomainState, reason int32) {
	f.state = state
	f.reason = reason
}

func hasJob(ctx context.Context, c *conn, domain libvirt.Domain) (bool, error) {
	var kind int32
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		kind, _, _, _, _, _, _, _, _, _, _, _, err = l.DomainGetJobInfo(domain)
		return err
	})
	return err == nil && libvirt.DomainJobType(kind) != libvirt.DomainJobNone, err
}

// awaitXenQEMU reports whether the guest's QEMU ended within the limit. libxl signals it without waiting. QEMU closes its
// monitor after it has flushed and closed its disks.
func (h *Hypervisor) awaitXenQEMU(ctx context.Context, id string, limit time.Duration) bool {
	deadline := time.Now().Add(limit)
	for {
		monitor, err := net.Dial("unix", h.guestFile(id, xenMonitorSocket))
		if err == nil {
			_ = monitor.Close()
		} else if !errors.Is(err, syscall.EAGAIN) { // a full backlog
			return true
		}
		if time.Now().After(deadline) || pauseFor(ctx, xenPollEvery) != nil {
			return false
		}
	}
}

func (h *Hypervisor) guestFile(id, name string) string { return filepath.Join(h.guestDir(id), name) }

func errInTransition(f *found) error {
	return api.Errorf(api.CodeUnavailable, "the VM is starting, rebooting or shutting down").On(api.KindVM, f.xml.Name).Do("retry")
}

// prepareXenHost readies the guest's directory and ports for a definition that is about to start or arrive.
func (h *Hypervisor) prepareXenHost(id, text string) error {
	if path := h.guestFile(id, xenMonitorSocket); len(path) > socketPathMax || strings.Contains(path, ",") {
		return api.Errorf(api.CodeLimit, "Xen cannot use the socket path %s", path).Allow("at most %d bytes, without commas", socketPathMax).
			Do("give the node a data directory with a shorter path")
	}
	// The sockets need no password, and Xen's QEMU runs as root.
	if err := os.Chmod(h.guestDir(id), 0o700); err != nil { // #nosec G302 -- a directory
		return fmt.Errorf("protect the VM directory: %w", err)
	}
	if err := createLog(h.guestFile(id, consoleFile)); err != nil {
		return err
	}
	if err := h.forgetXenMigration(id); err != nil {
		return err
	}
	return h.prepareXenPorts(text)
}

// startXen is the end of Start.
func (h *Hypervisor) startXen(ctx context.Context, c *conn, spec plugins.DomainSpec, text string, old *found) error {
	held := context.WithoutCancel(ctx)
	if err := h.claimName(held, c, spec.Name, spec.ID, old); err != nil {
		return err
	}
	if old != nil { // libxl has no flag to ignore it, and would restore memory that no longer matches the disks
		if err := c.call(held, func(l *libvirt.Libvirt) error { return dropManagedSave(l, old.handle) }); err != nil {
			return err
		}
	}
	if err := h.prepareXenDisks(ctx, spec.Disks); err != nil {
		return err
	}
	if err := h.prepareXenHost(spec.ID, text); err != nil {
		return err
	}
	h.xen.starting.Store(spec.ID, true)
	defer h.xen.starting.Delete(spec.ID)
	err := h.define(ctx, c, spec, text)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Next == "" {
		h.removeXenOrphan(held, spec.ID, spec.Name)
		return e.Do("check the free memory with xl info, /var/log/libvirt/libxl/libxl-driver.log and /var/log/xen/qemu-dm-%s.log", spec.Name)
	}
	return err
}

// removeXenOrphan destroys a half-built domain that a crash of libvirtd has left. libvirt does not know it, but it keeps its
// name and memory. Only a domain with the guest's UUID that has never run is destroyed.
func (h *Hypervisor) removeXenOrphan(ctx context.Context, id, name string) {
	listing, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xl", "list", "-v", name)
	number := unstartedDomain(string(listing), id)
	if err != nil || number == "" {
		return
	}
	c, err := h.connect(ctx)
	if err != nil {
		return
	}
	if f, err := h.look(ctx, c, id); err != nil || f != nil && f.executing() {
		return
	}
	_, err = plugins.RunProgram(ctx, xenToolTimeout, nil, "xl", "destroy", number)
	h.config.Logger.Warn("destroying an incomplete Xen domain", "id", id, "domain", number, "error", err)
}

// unstartedDomain finds a paused domain without CPU time in the output of xl list -v, and returns its number.
func unstartedDomain(listing, id string) string {
	for line := range strings.Lines(listing) {
		fields := strings.Fields(line) // name, number, memory, vCPUs, state, seconds, UUID
		if len(fields) > 6 && fields[4] == "--p---" && fields[5] == "0.0" && fields[6] == id {
			return fields[1]
		}
	}
	return ""
}

// requestXenShutdown asks the guest's PV drivers, and presses an HVM guest's power button. libvirt's own PV request would
// block every listing for a minute if the guest ignored it.
func requestXenShutdown(ctx context.Context, c *conn, f *found) error {
	if f.inTransition {
		return nil
	}
	_, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xenstore-write", "/local/domain/"+f.xml.ID+"/control/shutdown", "poweroff")
	if f.xml.hvm() {
		// It fails if the guest has just ended. The next look tells.
		_ = c.call(ctx, func(l *libvirt.Libvirt) error {
			return l.DomainShutdownFlags(f.handle, libvirt.DomainShutdownAcpiPowerBtn)
		})
		return nil
	}
	if err != nil && ctx.Err() == nil {
		return api.Errorf(api.CodeUnavailable, "cannot ask the guest to shut down: %v", err).Do("[[check: %s]]", cmdline.New("doctor"))
	}
	return nil
}

// destroyXen returns when nothing of the guest can write to its disks any more.
func (h *Hypervisor) destroyXen(ctx context.Context, c *conn, f *found) error {
	if err := h.endXenMigrationJob(ctx, c, f); err != nil {
		return err
	}
	for busy := true; busy; { // libvirt waits only 30 seconds for a reboot
		var err error
		if busy, err = hasJob(ctx, c, f.handle); err != nil {
			return err
		}
		if busy && pauseFor(ctx, xenPollEvery) != nil {
			return ctx.Err()
		}
	}
	err := c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error { return l.DomainDestroyFlags(f.handle, 0) })
	if api.CodeOf(err) == api.CodeUnavailable {
		return err
	}
	if !h.awaitXenQEMU(ctx, f.xml.UUID, callTimeout) {
		return api.Errorf(api.CodeUnavailable, "the VM's QEMU process has not ended").On(api.KindVM, f.xml.Name).
			Do("check that the VM's storage responds")
	}
	return err
}

// renameXen defines a stopped domain again, because libxl cannot rename. The guest's files are not libvirt's, so they stay.
func renameXen(l *libvirt.Libvirt, domain libvirt.Domain, name string) error {
	old, err := l.DomainGetXMLDesc(domain, libvirt.DomainXMLInactive|libvirt.DomainXMLSecure)
	if err != nil {
		return err
	}
	d, err := parseElement(old)
	if err != nil {
		return err
	}
	d.child("name").Text = name
	renamed, err := d.encode()
	if err != nil {
		return err
	}
	if err := l.DomainUndefineFlags(domain, 0); err != nil {
		return err
	}
	if _, err = l.DomainDefineXMLFlags(renamed, 0); err != nil {
		_, _ = l.DomainDefineXMLFlags(old, 0) // otherwise its next start defines it
	}
	return err
}
