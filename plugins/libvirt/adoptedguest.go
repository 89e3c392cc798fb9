package libvirt

import (
	"context"
	"encoding/xml"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// A guest that was adopted runs as others started it until its next start: its
// disks have other paths, QEMU keeps no log of its serial port where debvisor
// looks for one, and it may have neither a port nor a display that can be shown.

// adopted reports whether the guest executes as others started it.
func (f *found) adopted() bool { return f.executing() && f.mark != nil && f.mark.Others }

// untilRestart refuses what the guest cannot do before it was started by
// debvisor.
func (f *found) untilRestart(format string, args ...any) error {
	return api.Errorf(api.CodeConflict, "the VM has not been restarted since it was adopted: "+format, args...).On(api.KindVM, f.xml.Name).
		Do("restart it once to enable all features[[: %s]]", cmdline.New("vm restart NAME"))
}

// portsXML are the places of a definition where a guest may have a serial port.
type portsXML struct {
	Serials  []serialXML `xml:"devices>serial"`
	Consoles []serialXML `xml:"devices>console"`
}

// port is the one that libvirt opens when none is named, or nil.
func (p *portsXML) port() *serialXML {
	switch {
	case len(p.Consoles) > 0:
		return &p.Consoles[0]
	case len(p.Serials) > 0:
		return &p.Serials[0]
	}
	return nil
}

// adoptedPort makes sure that the adopted guest has a port that libvirt can open,
// and that the log is there which its output goes to while a console is open.
func (h *Hypervisor) adoptedPort(ctx context.Context, c *conn, f *found) error {
	text, err := definition(ctx, c, f.handle, 0)
	if err != nil {
		return err
	}
	var ports portsXML
	if err := xml.Unmarshal([]byte(text), &ports); err != nil {
		return fmt.Errorf("read definition of %s: %w", f.xml.Name, err)
	}
	port := ports.port()
	switch {
	case port == nil:
		return f.untilRestart("it has no serial port")
	case port.Type != "pty":
		return f.untilRestart("its serial port is connected to a %s, which cannot be opened twice", api.CleanText(port.Type, api.NameLengthMax))
	}
	return createLog(h.consoleLog(f))
}

func createLog(path string) error {
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open console log: %w", err)
	}
	return log.Close()
}

func (h *Hypervisor) consoleLog(f *found) string {
	return filepath.Join(h.config.StateDir, f.xml.UUID, consoleFile)
}

// lineOutput is where what comes from a guest's port goes: nowhere, since QEMU
// writes it to the log itself; or for an adopted guest, whose QEMU does not, and
// for a PV console, to that log.
func (h *Hypervisor) lineOutput(f *found) (io.WriteCloser, error) {
	if !f.adopted() && !f.hasPVConsole() {
		return nowhere{}, nil
	}
	for _, s := range f.xml.Devices.Serials {
		if s.Log != nil && s.Log.File == h.consoleLog(f) {
			return nowhere{}, nil
		}
	}
	log, err := os.OpenFile(h.consoleLog(f), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return nil, fmt.Errorf("open console log: %w", err)
	}
	return &lineLog{file: log, warn: func(err error) { h.config.Logger.Warn("cannot write console log", "id", f.xml.UUID, "error", err) }}, nil
}

type nowhere struct{}

func (nowhere) Write(p []byte) (int, error) { return len(p), nil }
func (nowhere) Close() error                { return nil }

// lineLog appends to a log that others cut in place. A full disk must not end the
// stream: the viewer could type no more.
type lineLog struct {
	file   *os.File
	warn   func(error)
	warned bool
}

func (l *lineLog) Write(p []byte) (int, error) {
	if _, err := l.file.Write(p); err != nil && !l.warned {
		l.warned = true
		l.warn(err)
	}
	return len(p), nil
}

func (l *lineLog) Close() error { return l.file.Close() }

// display is the number of the guest's display that speaks VNC.
func (f *found) display() (uint32, error) {
	other := ""
	for i, g := range f.xml.Devices.Graphics {
		if g.Type == api.GraphicsVNC {
			return uint32(i), nil
		}
		other = g.Type
	}
	if f.adopted() && other != "" {
		return 0, f.untilRestart("its display uses %s, but the console requires VNC", api.CleanText(other, api.NameLengthMax))
	}
	return 0, api.Errorf(api.CodeConflict, "the VM is running without a display").On(api.KindVM, f.xml.Name).
		Do(`set graphics = "vnc", then stop and start the VM; or use the serial console`)
}

// moves refuses to move an adopted guest: on the other node its disks have the
// names that the volumes have, and the guest has them by those of others. One
// without disks would arrive in a machine of another definition than its own.
func (f *found) moves() error {
	if !f.adopted() {
		return nil
	}
	if len(f.mark.Adopted) == 0 {
		return f.untilRestart("another node cannot reproduce its original virtual hardware")
	}
	a := f.mark.Adopted[0]
	return f.untilRestart("its disk %s is open as %s, a path that does not exist on other nodes", a.Name,
		api.CleanText(a.Was, api.TextLengthMax))
}

// keepsMemory refuses to keep the memory of an adopted guest: it would have to go
// on in a machine of the definition of others, with the names that they gave.
func (f *found) keepsMemory() error {
	if !f.adopted() {
		return nil
	}
	return f.untilRestart("its memory could only be restored on its original virtual hardware; a disk-only snapshot is possible")
}

// named shows the disks of an adopted guest by the paths of their volumes too.
func named(blocks map[string]*block, adopted []adoptedDisk) {
	for _, a := range adopted {
		if blocks[a.Path] == nil && blocks[a.Was] != nil {
			blocks[a.Path] = blocks[a.Was]
		}
	}
}
