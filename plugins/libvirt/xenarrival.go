package libvirt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket"

	"github.com/debvisor/debvisor/api"
)

// admitXen checks the guest's mode. Xen itself compares the CPUs when the guest arrives.
func (h *Hypervisor) admitXen(ctx context.Context, c *conn, machine string) error {
	accel, err := h.acceleration(ctx, c)
	if err != nil {
		return err
	}
	for name, mode := range xenModes {
		if mode.machine == machine && (name == api.XenPV || !accel.pvOnly) {
			return nil
		}
	}
	return api.Errorf(api.CodeConflict, "Xen on the target node cannot run machine type %s", api.CleanText(machine, api.NameLengthMax)).
		Do("choose another node")
}

// localizeXen replaces the sockets and programs that a definition names with those of this host.
func (h here) localizeXen(d *element) error {
	devices := d.child("devices")
	if devices == nil {
		return unexpected()
	}
	text, err := d.encode()
	if err != nil {
		return err
	}
	typed, err := decodeDomain(text)
	if err != nil {
		return err
	}
	arguments, err := elementOf("commandline", typed.xenArguments(h.dir))
	if err != nil {
		return err
	}
	arguments.walk(func(e *element) { e.XMLName.Space = xenNamespace })
	d.drop("commandline")
	d.drop("bootloader")
	d.Children = append(d.Children, arguments)
	d.walk(func(e *element) { e.drop("seclabel") })
	devices.drop("emulator")
	if loader := d.child("os", "loader"); loader != nil {
		loader.Text = filepath.Join(h.firmwareDir, xenFirmware)
	}
	if devices.child("graphics") == nil {
		return nil
	}
	graphics, err := elementOf("graphics", xenGraphics(h.dir))
	devices.drop("graphics")
	devices.Children = append(devices.Children, graphics)
	return err
}

// makeXenRoom removes an old definition, from which the arriving guest would otherwise reboot.
func (h *Hypervisor) makeXenRoom(ctx context.Context, c *conn, d *domainXML, text string) error {
	if slices.ContainsFunc(d.Devices.Interfaces, func(x interfaceXML) bool { return !x.scripted() }) {
		return api.Errorf(api.CodeConflict, "it has a NIC that debvisor did not create").On(api.KindVM, d.Name).Do("restart the VM")
	}
	if isXenGRUB(d.OS.Kernel) && !fileExists(d.OS.Kernel) {
		return api.Errorf(api.CodeConflict, "the VM could not reboot on the target node").Do("run there: apt install grub-xen-host")
	}
	if err := h.makeRoom(ctx, c, d.UUID, text); err != nil {
		return err
	}
	old, err := h.look(ctx, c, d.UUID)
	if err == nil && old != nil {
		err = c.call(ctx, func(l *libvirt.Libvirt) error {
			return l.DomainUndefineFlags(old.handle, libvirt.DomainUndefineManagedSave)
		})
	}
	if err != nil {
		return err
	}
	h.removeXenOrphan(ctx, d.UUID, d.Name)
	if err := h.prepareXenHost(d.UUID, text); err != nil {
		return err
	}
	h.remember(d.UUID)
	return writeFile(h.guestFile(d.UUID, xenArrivingFile), nil)
}

// takeInXen is the rest of Receive. The guest's memory goes through libvirt's own connection, so no TCP port is open.
func (h *Hypervisor) takeInXen(ctx context.Context, own *conn, t *talk, s *sockets, text string, cookie []byte) error {
	d, err := decodeDomain(text)
	if err != nil {
		return err
	}
	if err := h.makeXenRoom(ctx, own, d, text); err != nil {
		return err
	}
	upload := &uploadConn{}
	c, err := h.dialOwnWith(ctx, func(plain net.Conn) net.Conn {
		upload.Conn = plain
		return upload
	})
	if err != nil {
		return err
	}
	defer c.close() // only after the migration has finished
	endTunnel, err := openXenTunnel(ctx, c, upload, s.memory, text, cookie)
	if err != nil {
		return err
	}
	defer endTunnel()
	held := context.WithoutCancel(ctx)
	end, err := t.ask(message{Prepared: &migrationCookie{}})
	if err == nil && (end.Finish == nil || end.Finish.Cancelled) {
		err = api.Errorf(api.CodeUnavailable, "the migration stream ended early").On(api.KindVM, d.Name).
			Do("check the target's free memory, and /var/log/libvirt/libxl/libxl-driver.log on both nodes")
	}
	if err != nil {
		endTunnel()
		_ = finishXen(held, own, d.Name, true) // it reports the cancellation as an error
		h.removeXenOrphan(held, d.UUID, d.Name)
		return cutShort(ctx, err)
	}
	if err := finishXen(held, own, d.Name, false); err != nil {
		h.removeXenOrphan(held, d.UUID, d.Name)
		return err
	}
	if err := h.forgetXenMigration(d.UUID); err != nil {
		return err
	}
	_ = t.say(message{Arrived: &migrationCookie{}}) // the guest may be handed over whether this is heard or not
	return nil
}

// finishXen waits for the end of the stream. The guest is then paused, or gone.
func finishXen(ctx context.Context, c *conn, name string, cancel bool) error {
	var cancelled int32
	if cancel {
		cancelled = 1
	}
	return c.call(ctx, func(l *libvirt.Libvirt) error {
		_, _, err := l.DomainMigrateFinish3Params(stringParam(libvirt.MigrateParamDestName, name), nil, uint32(xenMigrationFlags), cancelled)
		return err
	})
}

// openXenTunnel makes libvirt restore a guest from the first connection to a new socket at path, until end is called.
func openXenTunnel(ctx context.Context, c *conn, upload *uploadConn, path, text string, cookie []byte) (end func(), err error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen for the migration stream: %w", err)
	}
	err = c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
		flags := uint32(xenMigrationFlags | libvirt.MigrateTunnelled)
		_, err := l.DomainMigratePrepareTunnel3Params(stringParam(libvirt.MigrateParamDestXML, text), cookie, flags)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	upload.streaming.Store(true)
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = upload.SetWriteDeadline(time.Now().Add(abortWait)) })
	context.AfterFunc(ctx, func() { _ = l.Close() })
	var pump sync.WaitGroup
	pump.Go(func() {
		defer cancel()
		defer upload.finish()
		if in, err := l.Accept(); err == nil {
			context.AfterFunc(ctx, func() { _ = in.Close() })
			carryAll(upload, in)
		}
	})
	return func() {
		cancel()
		pump.Wait()
	}, nil
}

// uploadConn writes to the stream of a connection's last call. go-libvirt does not know that PrepareTunnel3Params has one.
type uploadConn struct {
	net.Conn
	streaming atomic.Bool // set after that call; the library writes no more
	ended     atomic.Bool // by libvirt
	head      []byte      // of the last call
	unwritten int         // bytes of that call
}

// Write implements io.Writer.
func (u *uploadConn) Write(p []byte) (int, error) {
	if !u.streaming.Load() {
		if u.unwritten == 0 && len(p) >= headBytes {
			u.head = slices.Clone(p[:headBytes])
			u.unwritten = int(binary.BigEndian.Uint32(p))
		}
		u.unwritten -= len(p)
		return u.Conn.Write(p)
	}
	return u.send(socket.StatusContinue, p)
}

// finish ends the stream in order. libvirtd may crash when a client leaves with an open stream.
func (u *uploadConn) finish() {
	if _, err := u.send(socket.StatusOK, nil); err != nil && !u.ended.Load() {
		_ = u.Close()
	}
}

func (u *uploadConn) send(status uint32, p []byte) (int, error) {
	if u.ended.Load() {
		return 0, net.ErrClosed
	}
	binary.BigEndian.PutUint32(u.head, uint32(headBytes+len(p)))
	binary.BigEndian.PutUint32(u.head[headTypeAt:], socket.Stream)
	binary.BigEndian.PutUint32(u.head[headStatusAt:], status)
	n, err := (&net.Buffers{u.head, p}).WriteTo(u.Conn)
	return max(0, int(n)-headBytes), err
}

// Read implements io.Reader. libvirt answers an upload only when it has ended, and the source should then stop sending.
func (u *uploadConn) Read(p []byte) (int, error) {
	n, err := u.Conn.Read(p)
	if u.streaming.Load() {
		u.ended.Store(true)
	}
	return n, err
}
