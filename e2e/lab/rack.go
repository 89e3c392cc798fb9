package lab

import (
	_ "embed"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	serverDiskBytes = 24 << 30
	serverPatience  = 20 * time.Minute // for one step of a boot or an installation
	firmwareDir     = "/usr/share/OVMF"
)

//go:embed rack-boot.sh
var rackBoot string

// Rack is a private network for two empty servers. Its switch serves DHCP, and the folder Web at http://10.0.0.254/.
type Rack struct {
	Web       string
	PublicKey string // lets Server.Run log in as root

	t       testing.TB
	dir     string
	network string
}

// Server is an emulated machine that boots through its firmware.
type Server struct {
	*StockHost
	SecureBoot bool // UEFI with Microsoft's keys; otherwise BIOS

	rack    *Rack
	qemu    *exec.Cmd
	ended   chan struct{}
	keys    io.Writer
	console string // file
	seen    int    // bytes of it that Await has passed
}

// StartRack ends the network and its servers with the test.
func StartRack(t testing.TB) *Rack {
	t.Helper()
	Require(t)
	r := &Rack{t: t, dir: t.TempDir()}
	r.Web = filepath.Join(r.dir, "www")
	r.check(os.Mkdir(r.Web, 0o755))
	r.check(run(t.Context(), r.dir, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "lab", "-f", "key"))
	key, err := os.ReadFile(filepath.Join(r.dir, "key.pub"))
	r.check(err)
	r.PublicKey = strings.TrimSpace(string(key))
	pid, _ := bootStockHosts(t, rackBoot, r.dir, r.dir)
	r.network = fmt.Sprintf("/proc/%d/ns/net", pid)
	r.until("the switch", func() bool {
		_, err := os.Stat(filepath.Join(r.dir, "ready"))
		return err == nil
	})
	return r
}

func (r *Rack) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *Rack) until(what string, holds func() bool) {
	r.t.Helper()
	ticker := time.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()
	for end := time.Now().Add(serverPatience); !holds(); <-ticker.C {
		if time.Now().After(end) {
			r.t.Fatalf("waited %v for %s", serverPatience, what)
		}
	}
}

// Disk returns the file of the disk with a serial number. A new disk is blank.
func (r *Rack) Disk(serial string) string {
	r.t.Helper()
	name := filepath.Join(r.dir, serial+".raw")
	if _, err := os.Stat(name); err != nil {
		r.check(os.WriteFile(name, nil, 0o600))
		r.check(os.Truncate(name, serverDiskBytes))
	}
	return name
}

// Server returns server 1 or 2, which is off.
func (r *Rack) Server(n int, secureBoot bool) *Server {
	name := fmt.Sprint("host", n)
	s := &Server{rack: r, SecureBoot: secureBoot, console: filepath.Join(r.dir, name+".log"), StockHost: &StockHost{
		Name: name, Address: fmt.Sprint("10.0.0.", n), network: r.network, key: filepath.Join(r.dir, "key")}}
	r.check(run(r.t.Context(), r.dir, "cp", filepath.Join(firmwareDir, "OVMF_VARS_4M.ms.fd"), name+".vars"))
	r.t.Cleanup(s.CutPower)
	return s
}

// PowerOn starts the server with some disks and further options of QEMU. A reboot powers it off.
func (s *Server) PowerOn(disks []string, options ...string) {
	r := s.rack
	r.t.Helper()
	args := strings.Fields("qemu-system-x86_64 -nodefaults -display none -no-reboot -accel tcg -cpu qemu64,-svm -m 3072 -machine q35" +
		" -device virtio-rng-pci -serial stdio -netdev tap,id=lan,script=no,downscript=no,ifname=" + s.Name +
		" -device virtio-net-pci,netdev=lan,addr=0x10,romfile=,mac=52:54:00:00:00:0" + strings.TrimPrefix(s.Name, "host"))
	if s.SecureBoot {
		args = append(args, "-machine", "smm=on", "-global", "driver=cfi.pflash01,property=secure,value=on",
			"-drive", "if=pflash,format=raw,readonly=on,file="+filepath.Join(firmwareDir, "OVMF_CODE_4M.ms.fd"),
			"-drive", "if=pflash,format=raw,file="+s.Name+".vars")
	}
	for _, serial := range disks {
		args = append(args, "-drive", "if=none,format=raw,cache=unsafe,discard=unmap,detect-zeroes=unmap,id="+serial+",file="+r.Disk(serial),
			"-device", "virtio-blk-pci,drive="+serial+",serial="+serial)
	}
	console, err := os.Create(s.console)
	r.check(err)
	s.seen = 0
	s.control = filepath.Join(r.t.TempDir(), "ssh") // the connection of the last boot is dead
	s.qemu = exec.Command("nsenter", append(append([]string{"--net=" + r.network}, args...), options...)...)
	s.qemu.Dir = r.dir
	s.qemu.Stdout = console
	s.qemu.Stderr = console
	s.qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.keys, err = s.qemu.StdinPipe()
	r.check(err)
	r.check(s.qemu.Start())
	r.check(console.Close())
	s.ended = make(chan struct{})
	go func() {
		_ = s.qemu.Wait() // CutPower kills it
		close(s.ended)
	}()
}

func (s *Server) off() bool {
	select {
	case <-s.ended:
		return true
	default:
		return s.qemu == nil
	}
}

// Await waits for a text on the serial console, and returns what has appeared since the last call.
func (s *Server) Await(text string) (shown string) {
	s.rack.t.Helper()
	start := time.Now()
	s.rack.until(fmt.Sprintf("%q on %s", text, s.Name), func() bool {
		off := s.off()
		raw, err := os.ReadFile(s.console)
		s.rack.check(err)
		before, _, found := strings.Cut(string(raw[s.seen:]), text)
		if !found && (off || strings.Contains(before, "The installation failed")) {
			s.rack.t.Fatalf("%s will not show %q", s.Name, text)
		}
		shown = before + text
		return found
	})
	s.seen += len(shown)
	s.rack.t.Logf("%s, %v: %s", s.Name, time.Since(start).Round(time.Second), text)
	return shown
}

// Type writes to the serial console.
func (s *Server) Type(text string) {
	s.rack.t.Helper()
	_, err := io.WriteString(s.keys, text)
	s.rack.check(err)
}

// AwaitOff waits until the server has powered off or rebooted.
func (s *Server) AwaitOff() {
	s.rack.t.Helper()
	s.rack.until(s.Name+" to power off", s.off)
}

// CutPower does nothing if the server is off.
func (s *Server) CutPower() {
	if !s.off() {
		_ = s.qemu.Process.Kill() // it may just have ended
		<-s.ended
	}
}
