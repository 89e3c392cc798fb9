//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const sanPatience = 10 * time.Minute

// sanHost is an emulated machine with libvirt and LVM. It shares a SCSI disk with the other one, and keeps its data directory.
type sanHost struct {
	t        *testing.T
	number   int
	dir      string
	cutPower func()
}

func sanShell(t *testing.T, dir, script string) {
	t.Helper()
	if result := harness.RunProgram(t, nil, "sh", "-ec", "cd "+dir+"; "+script); result.Status != 0 {
		t.Fatal(result)
	}
}

func newSANHost(t *testing.T, dir string, number int) *sanHost {
	h := &sanHost{t: t, number: number, dir: dir}
	sanShell(t, dir, fmt.Sprintf("mkfs.ext4 -q %s.raw 4G; ip tuntap add %[1]s mode tap; ip link set %[1]s master san up", h.name()))
	h.powerOn()
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := h.try("tail -n 60 /var/lib/debvisor/*.log /var/log/libvirt/libvirtd.log") // it may be off
			t.Logf("%s:\n%s", h.name(), out)
		}
		h.cutPower()
	})
	return h
}

func (h *sanHost) name() string { return fmt.Sprint("node", h.number) }

func (h *sanHost) powerOn() {
	machine := lab.Host{LVM: true, MemoryMiB: 2048, Timeout: time.Hour,
		Modules: []string{"sd_mod", "virtio_scsi", "virtio_net", "softdog", "bridge", "tun", "nf_tables", "nf_conntrack_bridge",
			"nft_meta_bridge", "nft_ct", "nft_masq", "nft_chain_nat", "nft_reject_inet", "nft_fib_inet",
			"sch_htb", "sch_sfq", "sch_ingress", "cls_fw", "cls_u32", "act_police"},
		Programs: []string{"qemu-img", "qemu-nbd", "prlimit", "flock", "virsh", "libvirtd", "qemu-system-x86_64", "tc", "nft"},
		Copies: []string{"/usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so", "/usr/lib/*/qemu/accel-*.so",
			"/usr/share/libvirt/cpu_map", "/usr/share/qemu/*.bin", "/usr/share/qemu/keymaps", "/usr/share/seabios/*.bin",
			"/usr/lib/ipxe/qemu/efi-virtio.rom",
			"/usr/lib/*/qemu/hw-display-virtio-gpu.so", "/usr/lib/*/qemu/hw-display-virtio-gpu-pci.so",
			"/usr/lib/*/qemu/hw-display-virtio-vga.so"},
		Files: map[string][]byte{
			"/usr/bin/debvisor": []byte(readFile(h.t, harness.Binary(h.t))),
			"/san-host.sh":      []byte(readFile(h.t, filepath.Join(harness.Root(h.t), "e2e/cluster/testdata/san-host.sh"))),
		},
		QEMUArgs: strings.Fields(fmt.Sprintf(`-smp 1 -cpu qemu64 -drive file=%s/%s.raw,format=raw,if=virtio,cache=unsafe
			-drive file=%[1]s/lun,format=raw,if=none,id=lun,cache=unsafe,file.locking=off
			-device virtio-scsi-pci -device scsi-hd,drive=lun,wwn=0x5001405000000001
			-nic tap,ifname=%[2]s,model=virtio-net-pci,script=no,downscript=no,mac=52:54:00:00:09:0%[3]d`, h.dir, h.name(), h.number)),
	}
	machine.QEMUArgs = append(machine.QEMUArgs, "-append", "console=ttyS0 panic=-1 quiet no_timer_check mitigations=off init_on_alloc=0")
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		result, err := machine.Run(ctx, nil, "/bin/sh", "-c", fmt.Sprintf("%s; exec /san-host.sh %d", lab.StartUdev, h.number))
		if ctx.Err() == nil {
			h.t.Errorf("%s has ended: %v\n%s", h.name(), err, result.Printed)
		}
	})
	h.cutPower = func() {
		cancel()
		running.Wait()
	}
}

func (h *sanHost) try(script string) (output string, ok bool) {
	conn, err := net.DialTimeout("tcp", fmt.Sprintf("10.9.0.%d:23", h.number), 10*time.Second)
	if err != nil {
		return err.Error(), false
	}
	defer func() { _ = conn.Close() }()
	defer time.AfterFunc(sanPatience, func() { _ = conn.Close() }).Stop()
	if _, err := fmt.Fprintf(conn, "(set -e\n%s\n) </dev/null 2>&1; echo status $?; exit\n", script); err != nil {
		return err.Error(), false
	}
	raw, err := io.ReadAll(conn)
	output, ok = strings.CutSuffix(string(raw), "status 0\n")
	return output, ok && err == nil
}

func (h *sanHost) run(script string) string {
	h.t.Helper()
	out, ok := h.try(script)
	if !ok {
		h.t.Fatalf("%s: %s: %s", h.name(), script, out)
	}
	return out
}

// await repeats a script until it succeeds.
func (h *sanHost) await(script string) {
	h.t.Helper()
	harness.Until(h.t, sanPatience, h.name()+": "+script, func() (bool, string) {
		harness.Pause(2 * time.Second)
		out, ok := h.try(script)
		return ok, out
	})
}

// start runs debvisor's daemons, and notes their process IDs in /run/NAME.pid.
func (h *sanHost) start(daemons ...string) {
	for _, name := range daemons {
		h.run(fmt.Sprintf("debvisor %s >>/var/lib/debvisor/%[1]s.log 2>&1 & echo $! >/run/%[1]s.pid", name))
	}
}
