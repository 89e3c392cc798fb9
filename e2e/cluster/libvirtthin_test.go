//go:build soak

package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// thinFile is a guest whose disk is in a thin pool of LVM, and whose node lets one
// port of it be reached.
const thinFile = `
pool "thin" {
  driver = "lvm-thin"
  nodes  = ["node1"]
  lvm {
    volume_group = "vg0"
    thin_pool    = "thin"
  }
}

network "lan" {
  bridge  = "lan"
  subnets = ["10.80.0.0/24", "fd80::/64"]
}

firewall "web" {
  rule {
    protocol = "tcp"
    ports    = ["%d"]
  }
}

vm "web" {
  cpus     = %d
  cpus_max = 2
  memory   = "128MiB"
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + `"
  }
  disk "root" {
    image = "disk"
    pool  = "thin"
    size  = "%dMiB"
    cache = "writeback" # the host's files are in memory, which knows no direct I/O
  }
  nic {
    network   = "lan"
    addresses = ["10.80.0.77", "fd80::77"]
    firewalls = ["web"]
  }
}
`

// thinPatience is how long one task may take: then the test ends, and shows what the node said.
const thinPatience = "3m"

// thinHost has what a guest and its agent need on an emulated host. The guest is emulated in
// turn: KVM of an emulated host is hardly quicker, and its guests stand still now and then.
func thinHost(t *testing.T) lab.Host {
	t.Helper()
	guest := lab.TinyGuestFor(t)
	h := lab.Host{
		Modules: []string{"dm-mod", "dm-thin-pool", "dm-snapshot", "tun", "bridge", "veth", "8021q", "nf_conntrack_bridge", "nft_meta_bridge", "nft_ct", "nft_reject_inet"},
		Programs: []string{"lvm", "thin_check", "qemu-img", "prlimit", "bash", "mount", "umount", "ip", "nsenter", "nft",
			"libvirtd", "/usr/lib/libvirt/libvirt_iohelper", "qemu-system-x86_64"},
		Copies: []string{"/usr/lib/*/libvirt/connection-driver/libvirt_driver_qemu.so", "/usr/lib/*/qemu/accel-*.so", "/usr/share/libvirt/cpu_map",
			"/usr/share/qemu/*.bin", "/usr/share/qemu/keymaps", "/usr/share/seabios/*.bin",
			"/usr/lib/*/qemu/hw-display-virtio-gpu.so", "/usr/lib/*/qemu/hw-display-virtio-gpu-pci.so", "/usr/lib/*/qemu/hw-display-virtio-vga.so", "/usr/lib/ipxe/qemu/efi-virtio.rom"},
		Files: map[string][]byte{ // no udev makes and awaits its devices
			"/etc/lvm/lvm.conf": []byte("activation {\n udev_sync = 0\n udev_rules = 0\n}\nglobal {\n use_lvmpolld = 0\n}\n"),
			"/go.mod":           []byte("module github.com/debvisor/debvisor\n"), // tests look for the root of the checkout
		},
		DiskBytes: []int64{1 << 30}, MemoryMiB: 2560, Timeout: 30 * time.Minute,
	}
	for at, from := range map[string]string{"/vmlinuz": guest.Kernel, "/initrd": guest.Initrd, binaryOnHost: harness.Binary(t)} {
		content, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		h.Files[at] = content
	}
	return h
}

// TestSoakGuestLivesOnThinVolumesBehindAFirewall applies a file that has a thin pool, a
// network, a firewall and a VM, on Debian's kernel: others may lack what they need. The
// guest's disk and memory are put back, its disk grows, a CPU comes, and
// what the firewall allows reaches it, over IPv4 and IPv6, and nothing else. It takes a quarter
// of an hour; what the plugins do there, their own tests show in less.
func TestSoakGuestLivesOnThinVolumesBehindAFirewall(t *testing.T) {
	if !lab.OnHost() { // not beside the others: a guest whose host hardly executes loses what is typed, or starts anew
		lab.Require(t)
		thinHost(t).Retest(t, "^TestSoakGuestLivesOnThinVolumesBehindAFirewall$")
		return
	}
	for _, args := range [][]string{{"pvcreate", "-qq", "/dev/vda"}, {"vgcreate", "-qq", "vg0", "/dev/vda"},
		{"lvcreate", "-qq", "--type", "thin-pool", "--size", "512M", "--poolmetadataspare", "n", "--name", "thin", "vg0"}} {
		if out, err := exec.Command("lvm", args...).CombinedOutput(); err != nil {
			t.Fatalf("lvm %v: %v: %s", args, err, out)
		}
	}
	g := &thinGuest{guests: &guests{t: t, lab: lab.StartLibvirt(t, 2)}, file: filepath.Join(t.TempDir(), "thin.hcl"), port: 80, cpus: 1, disk: 64}
	g.Cluster = harness.Start(t, harness.Options{Nodes: 2, Hypervisor: "libvirt", Dir: filepath.Join(g.lab.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", g.lab.Sockets()[0], "--libvirt-socket", g.lab.Sockets()[1]}})
	g.conn = g.Client(time.Minute)
	disk := filepath.Join(t.TempDir(), "disk") // small: a byte that is sent costs an emulated CPU much
	if err := os.WriteFile(disk, append([]byte("of-its-image"), make([]byte, api.MiB-12)...), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]string{"disk": disk, "vmlinuz": "/vmlinuz", "initrd": "/initrd"} {
		g.Must("image", "create", name, "--file", from, "--format", api.FormatRaw)
	}
	g.apply()
	waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	g.asks("dd if=/dev/vda bs=12 count=1 2>/dev/null", "of-its-image")
	t.Run("DiskAndMemoryArePutBack", func(t *testing.T) { g.t = t; g.putBack() })
	t.Run("ItsDiskGrows", func(t *testing.T) { g.t = t; g.grows() })
	t.Run("ItsDiskMovesToAFileAndBack", func(t *testing.T) { g.t = t; g.moves() })
	t.Run("ACPUComes", func(t *testing.T) { g.t = t; g.cpuComes() })
	t.Run("OnlyWhatTheFirewallAllowsReachesIt", func(t *testing.T) { g.t = t; g.filtered() })
	t.Run("OnlyGuestsOfOneVLANMeet", func(t *testing.T) { g.t = t; g.vlans() })
}

// thinGuest is that guest, and what its file says now.
type thinGuest struct {
	*guests
	file             string
	port, cpus, disk int // MiB
}

func (g *thinGuest) apply() {
	g.t.Helper()
	if err := os.WriteFile(g.file, fmt.Appendf(nil, thinFile, g.port, g.cpus, g.disk), 0o600); err != nil {
		g.t.Fatal(err)
	}
	g.Must("apply", "-f", g.file)
}

func (g *thinGuest) putBack() {
	const put, look = "printf %s | dd of=/dev/vda bs=1M seek=60 conv=fsync,notrunc 2>/dev/null", "echo 3 >/proc/sys/vm/drop_caches; echo has-$(dd if=/dev/vda bs=1M skip=60 count=1 2>/dev/null | head -c 5)-$(cat /tmp/thought)"
	g.asks("echo then >/tmp/thought; "+fmt.Sprintf(put, "first")+"; "+look, "has-first-then")
	g.Must("vm", "snapshot", "create", "web", "before", "--memory", "--timeout", thinPatience)
	g.asks("echo now >/tmp/thought; "+fmt.Sprintf(put, "later")+"; "+look, "has-later-now")
	g.Must("vm", "snapshot", "revert", "web", "before", "--safety=false", "--yes", "--timeout", thinPatience)
	g.asks(look, "has-first-then")
	g.Must("vm", "snapshot", "delete", "web", "before", "--yes")
}

func (g *thinGuest) grows() {
	g.disk = 96
	g.apply()
	g.asks("echo sectors-$(cat /sys/block/vda/size)", fmt.Sprintf("sectors-%d", 96*api.MiB/512))
}

// moves takes the disk from the thin pool to a file, and back, while the guest counts
// on it: each number has a sector of its own.
func (g *thinGuest) moves() {
	g.asks("(n=0; while [ ! -e /tmp/enough ]; do n=$((n+1)); echo $n | dd of=/dev/vda bs=512 seek=$((150000+n)) conv=sync,fsync,notrunc 2>/dev/null; echo $n >/tmp/last; done; echo >/tmp/ended) & "+
		"until [ -e /tmp/last ]; do usleep 100000; done; echo counts-$((40+2))", "counts-42")
	for _, pool := range []string{"local", "thin"} {
		g.Must("volume", "move", "web-root", "--pool", pool, "--timeout", thinPatience)
		contains(g.t, g.Must("volume", "list"), pool)
		volumes, err := exec.Command("lvm", "lvs", "--noheadings", "-o", "lv_name", "vg0").CombinedOutput()
		if there := strings.Contains(string(volumes), "volume-"); err != nil || there != (pool == "thin") {
			g.t.Errorf("with the disk in pool %s LVM has %s, %v", pool, volumes, err)
		}
	}
	g.asks("touch /tmp/enough; until [ -e /tmp/ended ]; do usleep 100000; done; echo 3 >/proc/sys/vm/drop_caches; n=$(cat /tmp/last); seq 1 $n >/tmp/a; "+
		"dd if=/dev/vda bs=512 skip=150001 count=$n 2>/dev/null | tr -d '\\000' | cmp - /tmp/a && echo whole-$((40+2))", "whole-42")
}

// cpuComes gives the guest one more CPU. Nothing in this guest uses a new one by itself,
// as udev does.
func (g *thinGuest) cpuComes() {
	g.cpus = 2
	g.apply()
	g.asks("echo 1 >/sys/devices/system/cpu/cpu1/online; echo processors-$(grep -c ^processor /proc/cpuinfo)", `processors-2\b`)
}

// onNode runs a program in the node's network.
func (g *thinGuest) onNode(args ...string) (string, error) {
	out, err := exec.CommandContext(g.t.Context(), "nsenter", append([]string{"--net=" + g.lab.Nodes()[0].NetNS()}, args...)...).CombinedOutput()
	return string(out), err
}

func (g *thinGuest) filtered() {
	const soon, late = "2", "60" // seconds
	for _, address := range []string{"10.80.0.1/24", "fd80::1/64"} {
		if out, err := g.onNode("ip", "addr", "add", address, "dev", "lan"); err != nil {
			g.t.Fatalf("%v: %s", err, out)
		}
	}
	g.asks("ip addr add 10.80.0.77/24 dev eth0; ip addr add fd80::77/64 dev eth0; for p in 80 81; do (while :; do echo from-$p | nc -l -p $p; done) & done; "+
		"until [ $(cat /proc/net/tcp6 | grep -c ':005[01] .* 0A ') = 2 ]; do sleep 0.1; done; echo serves-$((40+2))", "serves-42")
	// The answers to what it sends are let in.
	g.asks("ping -c 1 -W 60 10.80.0.1", "1 packets received")
	g.asks("ping6 -c 1 -W 60 fd80::1", "1 packets received")
	for _, g.port = range []int{80, 81} {
		g.apply()
		for _, address := range []string{"10.80.0.77", "fd80::77"} {
			open, closed := fmt.Sprint(g.port), fmt.Sprint(161-g.port)
			if out, err := g.onNode("nc", "-w", late, address, open); out != "from-"+open+"\n" {
				g.t.Errorf("port %s of %s, which is allowed, says %q, %v", open, address, out, err)
			}
			if out, err := g.onNode("nc", "-w", soon, address, closed); out != "nc: timed out\n" {
				g.t.Errorf("port %s of %s, which nothing allows, says %q, %v", closed, address, out, err)
			}
			if out, err := g.onNode("ping", "-c", "1", "-W", soon, address); err == nil {
				g.t.Errorf("%s answers what nothing allows: %s", address, out)
			}
		}
	}
	harness.Until(g.t, time.Minute, "the guest's address is known by whom its node talks to", func() (bool, string) {
		i := instanceOf(g.t, g.conn, "web")
		return i != nil && slices.Contains(i.Addresses, "10.80.0.77"), fmt.Sprintf("%+v", i)
	})
}

// vlanFile is two guests without disks, on the other node. The desk is in the VLAN 100 of two
// bridges, the till in their VLAN 101.
const vlanFile = `
network "office" {
  for_each = ["plain", "aware"]
  driver   = "vlan"
  bridge   = each.key
  vlan     = 100
  uplink   = true
}

network "shop" {
  for_each = ["plain", "aware"]
  driver   = "vlan"
  bridge   = each.key
  vlan     = 101
  uplink   = true
}

vm "in" {
  for_each = { desk = "office", till = "shop" }
  cpus     = 1
  memory   = "96MiB"
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = "` + lab.KernelArgs + `"
  }
  placement { node = "node2" }
  nic { network = "${each.value}-plain" }
  nic { network = "${each.value}-aware" }
}
`

// carriers makes a plain bridge on each node and one that filters VLANs, each with a cable to
// a switch outside, where somebody speaks with the tag of VLAN 100.
func (g *thinGuest) carriers() {
	g.t.Helper()
	for n, bridge := range []string{"plain", "aware"} {
		steps := [][]string{
			{"ip", "link", "add", "out-" + bridge, "type", "bridge"},
			{"ip", "link", "set", "out-" + bridge, "up"},
			{"ip", "link", "add", "link", "out-" + bridge, "name", "tag-" + bridge, "type", "vlan", "id", "100"},
			{"ip", "addr", "add", fmt.Sprintf("10.90.%d.1/24", n), "dev", "tag-" + bridge},
			{"ip", "link", "set", "tag-" + bridge, "up"},
		}
		for i, node := range g.lab.Nodes() {
			cable, inside := fmt.Sprint("to-", bridge, i+1), []string{"nsenter", "--net=" + node.NetNS()}
			steps = append(steps, []string{"ip", "link", "add", cable, "type", "veth", "peer", "name", "up-" + bridge, "netns", strings.Split(node.NetNS(), "/")[2]},
				[]string{"ip", "link", "set", cable, "master", "out-" + bridge, "up"},
				slices.Concat(inside, []string{"ip", "link", "add", bridge, "type", "bridge", "vlan_filtering", fmt.Sprint(n)}),
				slices.Concat(inside, []string{"ip", "link", "set", "up-" + bridge, "master", bridge, "up"}),
				slices.Concat(inside, []string{"ip", "link", "set", bridge, "up"}))
		}
		for _, words := range steps {
			if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
				g.t.Fatalf("%v: %v: %s", words, err, out)
			}
		}
	}
}

// vlans has three guests on both bridges, two of them on another node. Only those of one VLAN meet, and those outside who
// speak with its tag.
func (g *thinGuest) vlans() {
	g.carriers()
	file := filepath.Join(g.t.TempDir(), "vlans.hcl")
	if err := os.WriteFile(file, []byte(vlanFile), 0o600); err != nil {
		g.t.Fatal(err)
	}
	g.Must("apply", "-f", file)
	g.Must("vm", "nic", "attach", "web", "office-plain")
	g.Must("vm", "nic", "attach", "web", "office-aware")
	for _, guest := range []struct {
		vm   string
		card int // the first of both
		host int
	}{{"web", 1, 2}, {"in-desk", 0, 3}, {"in-till", 0, 4}} {
		if guest.vm != "web" {
			g.saysVM(g.t, guest.vm, "GUEST-READY")
		}
		has := ""
		for n := range 2 {
			has += fmt.Sprintf("until [ -e /sys/class/net/eth%[1]d ]; do usleep 100000; done; ip link set eth%[1]d up; ip addr replace 10.90.%d.%d/24 dev eth%[1]d; ", guest.card+n, n, guest.host)
		}
		g.asksVM(guest.vm, has+"echo has-$((40+2))", "has-42")
	}
	for _, test := range []struct {
		from  string
		to    int
		meets bool
	}{{"in-desk", 1, true}, {"in-desk", 2, true}, {"web", 3, true}, {"in-till", 1, false}, {"in-till", 2, false}, {"web", 4, false}} {
		for n := range 2 {
			if test.meets {
				g.asksVM(test.from, fmt.Sprintf("ping -c 1 -W 60 10.90.%d.%d", n, test.to), "1 packets received")
			} else {
				g.asksVM(test.from, fmt.Sprintf("ping -c 2 -W 3 10.90.%d.%d", n, test.to), " 0 packets received")
			}
		}
	}
}
