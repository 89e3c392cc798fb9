package lab

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"net"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// probeTimeout limits one request, including the boot of its guest.
const probeTimeout = 2 * time.Minute

//go:embed probe-init.sh
var probeInit string

// probeEmulator runs QEMU, and adds the probe's kernel and port to each guest. The kernel skips work that is slow under emulation.
const probeEmulator = `#!/bin/bash
if [[ $* =~ -uuid\ ([0-9a-f-]+) ]]; then
  slow=crypto_kdf108_init,cubictcp_register,slab_sysfs_init,tracer_init_tracefs,trace_eval_init,ftrace_check_for_weak_functions
  quick="mitigations=off no5lvl clearcpuid=erms,fsrm,smap init_on_alloc=0 noreplace-smp cryptomgr.notests initcall_blacklist=$slow"
  set -- "$@" -kernel "${0%/*}/vmlinuz" -initrd "${0%/*}/initrd" \
    -append "console=ttyS0 quiet iomem=relaxed no_timer_check $quick" \
    -chardev "socket,id=probe,path=/run/libvirt/probe-${BASH_REMATCH[1]},server=on,wait=off" \
    -device '{"driver": "virtserialport", "chardev": "probe", "name": "probe"}'
fi
exec /usr/bin/qemu-system-x86_64 "$@"
`

var pciFunction = regexp.MustCompile(`\w\w:\w\w\.\d`)

// StartProbeHosts is StartLibvirt for hosts on which every VM boots the probe guest, as if from the network. The guest is a tiny
// Linux with the guest agent. It needs 128 MiB, or 256 MiB with UEFI, and touches its disks only on request.
func StartProbeHosts(t testing.TB, n int) *Lab {
	t.Helper()
	Require(t)
	dir := cached("probe-guest")
	version := fmt.Sprintf("%x", sha256.Sum256([]byte(probeInit+probeEmulator+guestVersion())))
	if _, err := guestOnce(t.Context(), dir, version, buildProbe); err != nil {
		t.Fatal(err)
	}
	return startLibvirt(t, n, Config{programs: dir})
}

func buildProbe(ctx context.Context, work string, g Guest) error {
	root, err := unpackDebian(ctx, work)
	if err != nil {
		return err
	}
	initrd, err := buildInitrd(root, probeInit, []string{"virtio_pci", "virtio_blk", "virtio_net", "virtio_console", "button", "evdev"})
	if err != nil {
		return err
	}
	if err := writeKernel(root, g, initrd); err != nil {
		return err
	}
	if err := run(ctx, work, "gunzip", "--force", g.Initrd); err != nil { // or each boot would spend a second on that
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(g.Kernel), "qemu-system-x86_64"), []byte(probeEmulator), 0o755)
}

// Probe is a running guest on a host of StartProbeHosts. Its methods wait until it has booted.
type Probe struct{ socket string }

// Probe returns the guest of the domain with that UUID.
func (n *Node) Probe(id string) Probe { return Probe{filepath.Join(n.Dir, "run", "probe-"+id)} }

// Hardware is the machine as its guest sees it.
type Hardware struct {
	Disks, NICs  []Device
	GenerationID string // empty: there is none
}

// Device is a virtio disk or NIC.
type Device struct {
	Name    string // e.g. vda
	Address string // of its PCI bridges and itself, e.g. 00:02.4/05:00.0
	ID      string // serial number or MAC address
}

// Hardware asks the guest for its devices.
func (p Probe) Hardware() (h Hardware, err error) {
	out, err := p.ask("hardware", nil)
	if err != nil {
		return h, err
	}
	for line := range strings.Lines(string(out)) {
		kind, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		sysfs, id, _ := strings.Cut(rest, " ")
		device := Device{Name: path.Base(sysfs), Address: strings.Join(pciFunction.FindAllString(sysfs, -1), "/"), ID: id}
		switch kind {
		case "disk":
			h.Disks = append(h.Disks, device)
		case "nic":
			h.NICs = append(h.NICs, device)
		case "generation":
			h.GenerationID = id
		default:
			return h, fmt.Errorf("the guest reports %q", line)
		}
	}
	return h, nil
}

// Size asks the guest for the size of a disk, such as vda, in bytes.
func (p Probe) Size(disk string) (int64, error) {
	out, err := p.ask("blockdev --getsize64 /dev/"+disk, nil)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
}

// Read has the guest read whole sectors of a disk.
func (p Probe) Read(disk string, offset, length int64) ([]byte, error) {
	return p.ask(fmt.Sprintf("load %s %d %d", disk, offset, length), nil)
}

// Discard has the guest discard whole sectors of a disk, and flush it.
func (p Probe) Discard(disk string, offset, length int64) error {
	_, err := p.ask(fmt.Sprintf("discard %s %d %d", disk, offset, length), nil)
	return err
}

// Write has the guest write to a disk and flush it.
func (p Probe) Write(disk string, offset int64, data []byte) error {
	_, err := p.ask(fmt.Sprintf("store %s %d %d", disk, offset, len(data)), data)
	return err
}

// ask runs a program, or a function of probe-init.sh. A random tag encloses its output, and the exit status follows.
func (p Probe) ask(request string, input []byte) ([]byte, error) {
	conn, err := net.Dial("unix", p.socket)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(probeTimeout)); err != nil {
		return nil, err
	}
	tag := rand.Text()
	if _, err := fmt.Fprintf(conn, "%s %s\n%s", tag, request, input); err != nil {
		return nil, fmt.Errorf("send %q to the guest: %w", request, err)
	}
	answer := bufio.NewReader(conn)
	if _, _, err := readToTag(answer, tag); err != nil {
		return nil, fmt.Errorf("wait for the guest to accept %q: %w", request, err)
	}
	out, status, err := readToTag(answer, tag)
	if err != nil {
		return nil, fmt.Errorf("read the guest's answer to %q: %w", request, err)
	}
	if status != "0" {
		return nil, fmt.Errorf("%q has status %s in the guest: %.200q", request, status, out)
	}
	return out, nil
}

// readToTag returns the bytes before a tag, and the rest of its line.
func readToTag(r *bufio.Reader, tag string) (before []byte, rest string, err error) {
	for {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return nil, "", err
		}
		head, tail, found := bytes.Cut(line, []byte(tag))
		before = append(before, head...)
		if found {
			return before, strings.TrimSpace(string(tail)), nil
		}
	}
}
