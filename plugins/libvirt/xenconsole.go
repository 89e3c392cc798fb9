package libvirt

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const xenScreenshotFile = "screen.ppm"

// hasXenSockets reports whether the guest's QEMU was started with xenArguments.
func (f *found) hasXenSockets() bool { return f.xml.isXen() && !f.adopted() }

// hasPVConsole reports whether xenconsoled serves the guest's console. It keeps no log by default.
func (f *found) hasPVConsole() bool { return f.xml.isXen() && !f.xml.hvm() }

func (h *Hypervisor) dialXenSocket(ctx context.Context, f *found, name string) (net.Conn, error) {
	if f.adopted() {
		return nil, f.untilRestart("Xen gives no access to its display")
	}
	if f.inTransition {
		return nil, errInTransition(f)
	}
	socket, err := dialQEMU(ctx, h.guestFile(f.xml.UUID, name))
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "cannot reach the VM's QEMU process: %v", err).On(api.KindVM, f.xml.Name).Do("retry")
	}
	return socket, nil
}

type consoleXML struct {
	TTY string `xml:"tty,attr,omitempty"`
}

// openPVConsole opens xenconsoled's pseudo-terminal. A stream would need a lasting connection to libvirt for each guest.
func (h *Hypervisor) openPVConsole(ctx context.Context, f *found) (io.ReadWriteCloser, error) {
	consoles := f.xml.Devices.Consoles
	if len(consoles) == 0 || filepath.Dir(consoles[0].TTY) != "/dev/pts" {
		return nil, api.Errorf(api.CodeUnavailable, "the VM has no console").Do("check that xenconsoled is running, then restart the VM")
	}
	c, err := h.connect(ctx)
	if err != nil {
		return nil, err
	}
	tty, err := os.OpenFile(consoles[0].TTY, os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "cannot open the VM's console: %v", err).Do("retry")
	}
	// The numbers of terminals are reused, and libvirt keeps the old one when a domain ends or xenconsoled restarts.
	current, err := plugins.RunProgram(ctx, xenToolTimeout, nil, "xenstore-read", "/local/domain/"+f.xml.ID+"/console/tty")
	var now *found
	if err == nil {
		now, err = h.look(ctx, c, f.xml.UUID)
	}
	if now == nil || now.inTransition || now.xml.ID != f.xml.ID || strings.TrimSpace(string(current)) != tty.Name() {
		_ = tty.Close()
		return nil, cmp.Or(err, errInTransition(f))
	}
	return tty, nil
}

// openXenSerial connects to the serial port of an HVM guest, or to a PV console.
func (h *Hypervisor) openXenSerial(ctx context.Context, f *found) (serialPort, error) {
	var socket io.ReadWriteCloser
	var err error
	if f.hasPVConsole() {
		socket, err = h.openPVConsole(ctx, f)
	} else {
		socket, err = h.dialXenSocket(ctx, f, xenSerialSocket)
	}
	if err != nil {
		return serialPort{}, err
	}
	port := serialPort{close: func() { _ = socket.Close() }}
	port.run = func(in io.Reader, out io.Writer) error {
		go func() { // until takeLine closes in
			_, _ = io.Copy(socket, in)
			port.close()
		}()
		_, err := io.Copy(out, socket)
		return err
	}
	return port, nil
}

// recordPVConsole keeps a PV console open until its domain or the adapter ends, so that its output reaches the log.
// xenconsoled buffers 1 MiB while nobody reads, which covers the boot and a restart of the agent.
func (h *Hypervisor) recordPVConsole(ctx context.Context, f *found) {
	id := f.xml.UUID
	if !f.hasPVConsole() || f.adopted() || f.inTransition {
		return
	}
	if _, running := h.xen.recording.LoadOrStore(id, true); running {
		return
	}
	line, err := h.takeLine(ctx, f)
	if err != nil {
		h.xen.recording.Delete(id)
		h.config.Logger.Warn("cannot record the console", "id", id, "error", err)
		return
	}
	go func() {
		<-line.done
		h.dropLine(id, line)
		h.xen.recording.Delete(id)
	}()
}

// awaitTransition waits while a Xen guest reboots, so that its console stays open. It returns false if the viewer left.
func (k *console) awaitTransition() bool {
	ctx, cancel := context.WithTimeout(context.Background(), xenCallTimeout)
	defer cancel()
	for {
		c, err := k.hypervisor.connect(ctx)
		if err != nil {
			return false
		}
		f, err := k.hypervisor.look(ctx, c, k.id)
		if err != nil || f == nil || !f.inTransition {
			return true
		}
		select {
		case <-k.closed:
			return false
		case <-time.After(stopCheckEvery):
		}
	}
}

// xenPicture returns the guest's screen as a PPM file.
func (h *Hypervisor) xenPicture(ctx context.Context, f *found) ([]byte, error) {
	release, err := h.locks.take(ctx, "screenshot "+f.xml.UUID)
	if err != nil {
		return nil, err
	}
	defer release()
	path := h.guestFile(f.xml.UUID, xenScreenshotFile)
	defer func() { _ = os.Remove(path) }()
	if err := h.askXenQEMU(ctx, f, "screendump", map[string]string{"filename": path}, nil); err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the screenshot: %w", err)
	}
	defer func() { _ = file.Close() }()
	return io.ReadAll(io.LimitReader(file, pictureBytesMax))
}
