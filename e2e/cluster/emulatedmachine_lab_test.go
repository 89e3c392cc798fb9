//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// emulatedMachine is a host or a server with its own kernel. It keeps /var/lib/debvisor across a power cut.
type emulatedMachine struct {
	site     *emulatedSite
	name     string
	number   int // the last byte of its addresses
	hardware lab.Host
	scripts  []string // in testdata, run in this order at each boot

	expectsReset bool // the test does not fail if the machine stops without cutPower
	cancel       context.CancelFunc
	off          chan struct{} // closed when the machine has stopped
	stopped      string        // its last output, if it has stopped without cutPower; set before off is closed
}

// boot powers a new machine on, and does not wait for it.
func (s *emulatedSite) boot(name string, number int, hardware lab.Host, scripts ...string) *emulatedMachine {
	t := s.t
	m := &emulatedMachine{site: s, name: name, number: number, scripts: slices.Concat([]string{"emulated-machine.sh"}, scripts)}
	shellIn(t, s.Dir, "mkfs.ext4 -q "+name+".raw 4G")
	args := strings.Fields("-smp 1 -cpu qemu64 -drive file=" + s.Dir + "/" + name + ".raw,format=raw,if=virtio,cache=unsafe")
	for i, link := range s.links {
		harness.IP(t, "tuntap", "add", m.port(link), "mode", "tap")
		m.connect(link)
		args = append(args, "-nic",
			fmt.Sprintf("tap,ifname=%s,model=virtio-net-pci,script=no,downscript=no,mac=%s", m.port(link), emulatedMAC(i, number)))
	}
	args = append(args, "-append", "console=ttyS0 panic=-1 quiet no_timer_check mitigations=off init_on_alloc=0 cryptomgr.notests")
	hardware.QEMUArgs = append(args, hardware.QEMUArgs...)
	hardware.Modules = slices.Concat([]string{"virtio_net"}, hardware.Modules)
	hardware.Timeout = 2 * time.Hour
	m.hardware = hardware
	m.powerOn()
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(m.logs())
		}
		if m.isOff() && m.stopped != "" && !m.expectsReset {
			t.Errorf("%s has stopped: %s", name, m.stopped)
		}
		m.cutPower()
	})
	return m
}

func (m *emulatedMachine) powerOn() {
	t := m.site.t
	script := fmt.Sprintf("set -e; name=%s number=%d timing=%s\n", m.name, m.number, m.site.timing)
	if m.hardware.LVM {
		script = lab.StartUdev + "\n" + script
	}
	for _, name := range m.scripts {
		script += readFile(t, filepath.Join(harness.Root(t), "e2e/cluster/testdata", name))
	}
	script += "exec nc -ll -p 23 -e /bin/sh" // a shell for the test, on their private network
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	m.off = make(chan struct{})
	m.stopped = ""
	m.expectsReset = false
	go func() {
		defer close(m.off)
		result, err := m.hardware.Run(ctx, nil, "/bin/sh", "-c", script)
		if ctx.Err() == nil {
			m.stopped = fmt.Sprintf("%v\n%s", err, result.Printed)
		}
	}()
}

func (m *emulatedMachine) cutPower() {
	m.cancel()
	<-m.off
}

// isOff is also true after a reset, which ends the emulator.
func (m *emulatedMachine) isOff() bool {
	select {
	case <-m.off:
		return true
	default:
		return false
	}
}

func (m *emulatedMachine) port(link string) string { return m.name + "-" + link }

func (m *emulatedMachine) connect(links ...string) {
	for _, link := range links {
		harness.IP(m.site.t, "link", "set", m.port(link), "master", link, "up")
	}
}

// disconnect makes the switches drop the machine's packets. Its NICs stay up, so nobody is notified.
func (m *emulatedMachine) disconnect(links ...string) {
	for _, link := range links {
		harness.IP(m.site.t, "link", "set", m.port(link), "nomaster")
	}
}

// try runs a script on the machine, through the site's last link.
func (m *emulatedMachine) try(script string) (output string, ok bool) {
	conn, err := net.DialTimeout("tcp", fmt.Sprintf("10.9.%d.%d:23", len(m.site.links)-1, m.number), 10*time.Second)
	if err != nil {
		return err.Error(), false
	}
	defer func() { _ = conn.Close() }()
	defer time.AfterFunc(emulatedTimeout, func() { _ = conn.Close() }).Stop()
	if _, err := fmt.Fprintf(conn, "(set -e\n%s\n) </dev/null 2>&1; echo status $?; exit\n", script); err != nil {
		return err.Error(), false
	}
	raw, err := io.ReadAll(conn)
	output, ok = strings.CutSuffix(string(raw), "status 0\n")
	return output, ok && err == nil
}

func (m *emulatedMachine) run(script string) string {
	m.site.t.Helper()
	out, ok := m.try(script)
	if !ok {
		m.site.t.Fatalf("%s: %s: %s", m.name, script, out)
	}
	return out
}

// await repeats a script until it succeeds.
func (m *emulatedMachine) await(script string) {
	m.site.t.Helper()
	harness.Until(m.site.t, emulatedTimeout, m.name+": "+script, func() (bool, string) {
		if m.isOff() {
			m.site.t.Fatalf("%s is off: %s", m.name, m.stopped)
		}
		out, ok := m.try(script)
		if !ok {
			harness.Pause(2 * time.Second)
		}
		return ok, out
	})
}

// start runs debvisor's daemons, and notes their process IDs in /run/NAME.pid.
func (m *emulatedMachine) start(daemons ...string) {
	for _, name := range daemons {
		m.run(fmt.Sprintf("debvisor %s >>/var/lib/debvisor/%[1]s.log 2>&1 & echo $! >/run/%[1]s.pid", name))
	}
}

func (m *emulatedMachine) logs() string {
	if m.isOff() {
		return m.name + " is off. " + m.stopped
	}
	out, _ := m.try(`dmesg | tail -n 10
		for log in /var/lib/debvisor/*.log /var/log/libvirt/libvirtd.log; do grep -shv ' raft: ' $log | tail -n 60; done`) // it may be booting
	return m.name + ":\n" + strings.ReplaceAll(out, "\x00", "") // a power cut leaves zeros in a log
}
