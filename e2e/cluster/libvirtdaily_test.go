//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// playerFile is a guest of an image from a mirror, with a drive for discs, which boots
// from one of both first.
const playerFile = `
image "mirrored" {
  format = "qcow2"
  sha256 = %q
  url    = %q
}

vm "player" {
  cpus   = 1
  memory = "128MiB"
  disk "root" {
    image      = "mirrored"
    bus        = "scsi"
    cache      = "writeback"
    discard    = "unmap"
    serial     = "root-1"
    boot_order = %d
  }
  cdrom "cd" {
    image      = %q
    bus        = "scsi"
    boot_order = %d
  }
}
`

// apply applies a file of HCL.
func (g *guests) apply(t *testing.T, text string, args ...any) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "some.hcl")
	if err := os.WriteFile(file, fmt.Appendf(nil, text, args...), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("apply", "-f", file)
}

// mirror serves the tiny guest, and what no image can be made of, to the nodes, which
// are told that they may ask it. It returns its address and the guest's checksum.
func (g *guests) mirror(t *testing.T) (url, sum string) {
	t.Helper()
	content, err := os.ReadFile(lab.TinyGuestFor(t).Disk)
	if err != nil {
		t.Fatal(err)
	}
	served := http.NewServeMux()
	served.HandleFunc("/tiny.qcow2", func(w http.ResponseWriter, r *http.Request) {
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	})
	served.Handle("/inside", http.RedirectHandler("http://169.254.169.254/latest", http.StatusFound))
	served.HandleFunc("/endless", func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			_, _ = w.Write(content[:api.MiB]) // it says no length
		}
	})
	server := httptest.NewServer(served)
	t.Cleanup(server.Close)
	for _, n := range g.Nodes {
		n.Configure("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\n")
	}
	return server.URL, fmt.Sprintf("%x", sha256.Sum256(content))
}

// discs has a guest, whose image a node fetches, boot from a disc, change it, and boot
// from its disk. Then it is a template.
func (g *guests) discs(t *testing.T) {
	url, sum := g.mirror(t)
	for _, test := range []struct{ path, size, says string }{
		{"inside", "1MiB", "169.254.169.254"}, {"endless", "", "does not report the file size"}, {"endless", "1MiB", "sent more than"},
		{"tiny.qcow2", "1MiB", "reports a size of "},
	} {
		args := []string{"image", "create", fmt.Sprint("bad", time.Now().UnixNano()), "--url", url + "/" + test.path, "--sha256", sum}
		if test.size != "" {
			args = append(args, "--size", test.size)
		}
		if r := g.Run(args...); r.Status == 0 || !strings.Contains(r.Stderr, test.says) {
			t.Errorf("want it refused with %q:\n%v", test.says, r)
		}
	}
	for _, name := range []string{"first", "second"} {
		disc, err := lab.BootDisc("the " + name + " disc")
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), name+".iso")
		if err := os.WriteFile(file, disc, 0o600); err != nil {
			t.Fatal(err)
		}
		g.Must("image", "create", name, "--file", file, "--format", api.FormatRaw)
	}
	url += "/tiny.qcow2"
	g.apply(t, playerFile, sum, url, 2, "first", 1)
	g.saysVM(t, "player", "GUEST-READY")
	g.printed(t, "player", "DISC-BOOTED the first disc", "GUEST-READY")
	g.asksVM("player", lab.DiscRead, "the first disc")
	g.asksVM("player", "cat /sys/block/sda/device/vpd_pg80; cat /sys/block/sda/queue/discard_max_bytes", `root-1\s*[1-9]`)
	g.Must("vm", "cdrom", "eject", "player")
	g.asksVM("player", lab.DiscRead, "No medium found")
	g.Must("vm", "cdrom", "insert", "player", "second")
	g.asksVM("player", lab.DiscRead, "the second disc")

	g.apply(t, playerFile, sum, url, 1, "second", 2)
	harness.Until(t, time.Minute, "it is told that another order of booting waits for the next start", func() (bool, string) {
		r := g.Must("vm", "show", "player")
		return strings.Contains(r.Stdout, "boot"), r.String()
	})
	g.Must("vm", "restart", "player")
	g.readyAgain(t, "player")
	g.printed(t, "player", "DISC-BOOTED the first disc", "GUEST-READY", "GUEST-READY")
	g.cloned(t)
}

// readyAgain waits until a guest has started a second time.
func (g *guests) readyAgain(t *testing.T, vm string) {
	t.Helper()
	harness.Until(t, 4*time.Minute, "the guest of "+vm+" is ready once more", func() (bool, string) {
		r := g.Run("vm", "log", vm, "--grep", "GUEST-READY")
		return strings.Count(r.Stdout, "GUEST-READY") == 2, r.String()
	})
}

// Typed into the tiny guest, the first writes a word and 42 before the first partition
// of a disk, and the second reads them.
const (
	keepWord = "echo %s-$((40+2)) | dd of=/dev/%s seek=1000 conv=sync,fsync"
	readWord = "dd if=/dev/%s skip=1000 count=1 | tr -d '\\000'"
)

// cloned starts a copy and a linked clone of the player, which stays while that is
// there, and gives one a disk of a template. All have what the player wrote.
func (g *guests) cloned(t *testing.T) {
	t.Helper()
	g.asksVM("player", fmt.Sprintf(keepWord, "kept", "sda"), "records out")
	g.Must("vm", "stop", "player", "--force")
	g.Must("image", "create", "golden", "--from-vm", "player")
	g.Must("vm", "clone", "player", "copy", "--start")
	g.Must("vm", "clone", "player", "twin", "--linked", "--start")
	for _, vm := range []string{"copy", "twin"} {
		g.saysVM(t, vm, "GUEST-READY")
		g.asksVM(vm, fmt.Sprintf(readWord, "sda"), "kept-42")
	}
	g.Must("vm", "disk", "attach", "copy", "more", "--image", "golden")
	g.asksVM("copy", fmt.Sprintf(readWord, "vda"), "kept-42")
	g.undeleted(t)
	contains(t, g.Must("top"), "twin")
	contains(t, g.Must("node", "stats", "node1"), "cpu", "memory")
	contains(t, g.Must("pool", "stats", "local"), "node1", "node3")
	g.Wants(4, "volume", "delete", "player-root", "--yes")
	g.Wants(4, "image", "delete", "mirrored", "--yes")
	out := filepath.Join(t.TempDir(), "out.qcow2")
	g.Must("image", "export", "mirrored", "--file", out)
	g.Must("vm", "delete", "twin", "--yes")
	g.Must("vm", "delete", "player", "--yes")
}

var bootLine = regexp.MustCompile(`DISC-BOOTED [a-z ]+|GUEST-READY`)

// printed checks what a VM says it has booted from, since it was made.
func (g *guests) printed(t *testing.T, vm string, want ...string) {
	t.Helper()
	r := g.Must("vm", "log", vm, "--grep", bootLine.String())
	if got := bootLine.FindAllString(r.Stdout, -1); !slices.Equal(got, want) {
		t.Errorf("%s printed %q, want %q", vm, got, want)
	}
}

// clockFile is a guest whose memory and disk are kept each minute.
const clockFile = `
vm "clock" {
  cpus   = 1
  memory = "128MiB"
  disk "root" { image = "tiny" }
  snapshots {
    cron      = "* * * * *"
    memory    = true
    keep_last = 1
  }
}
`

// scheduled lets the leader take snapshots of a guest, sees that the oldest goes, and
// puts the guest back to the last.
func (g *guests) scheduled(t *testing.T) {
	g.apply(t, clockFile)
	g.saysVM(t, "clock", "GUEST-READY")
	first := g.keptAfter(t, time.Time{})
	g.asksVM("clock", "echo since-$((40+2)) >/tmp/thought; cat /tmp/thought", "since-42")
	if last := g.keptAfter(t, time.Now()); last.Name == first.Name {
		t.Fatalf("%s is of before and of after", last.Name)
	}
	g.Must("vm", "set", "clock", "--no-snapshots")
	g.asksVM("clock", "rm /tmp/thought; ls /tmp/thought", "No such file")
	all := g.snapshotsOf(t, "clock") // one more may have come
	g.Must("vm", "snapshot", "revert", "clock", all[len(all)-1].OwnName(), "--yes")
	g.asksVM("clock", "cat /tmp/thought", "since-42")
	g.asksVM("clock", fmt.Sprintf(keepWord, "before", "vda"), "records out")
	g.Must("vm", "snapshot", "create", "clock", "later")
	if now := g.snapshotsOf(t, "clock"); !slices.ContainsFunc(now, func(s api.Snapshot) bool { return s.OwnName() == "later" && s.Parent == all[len(all)-1].OwnName() }) {
		t.Errorf("what was taken after the way back does not descend from %s: %+v", all[len(all)-1].Name, now)
	}
	g.asksVM("clock", fmt.Sprintf(keepWord, "after", "vda")+"; "+fmt.Sprintf(readWord, "vda"), "after-42")
	g.Must("vm", "snapshot", "revert", "clock", "later", "--yes") // of its disk alone
	g.readyAgain(t, "clock")
	g.asksVM("clock", fmt.Sprintf(readWord, "vda"), "before-42")
	g.Must("vm", "delete", "clock", "--yes")
}

// keptAfter waits until the schedule keeps one snapshot alone, of a slot after that time.
func (g *guests) keptAfter(t *testing.T, since time.Time) (is api.Snapshot) {
	t.Helper()
	harness.Until(t, 4*time.Minute, "one snapshot is kept, of after "+since.String(), func() (bool, string) {
		all := g.snapshotsOf(t, "clock")
		if len(all) == 1 {
			is = all[0]
		}
		return len(all) == 1 && is.Why == api.SnapshotBySchedule && is.Slot.After(since), fmt.Sprintf("%+v", all)
	})
	return is
}

// snapshotsOf are the complete snapshots of a VM, the oldest first.
func (g *guests) snapshotsOf(t *testing.T, vm string) []api.Snapshot {
	t.Helper()
	var all []api.Snapshot
	decode(t, g.Must("vm", "snapshot", "list", vm, "-o", "json"), &all)
	all = slices.DeleteFunc(all, func(s api.Snapshot) bool { return s.State != api.SnapshotReady })
	slices.SortFunc(all, func(a, b api.Snapshot) int { return a.Slot.Compare(b.Slot) })
	return all
}

// oddFile is a guest of another make than most, on a network that leads nowhere.
const oddFile = `
network "island" {
  driver  = "isolated"
  subnets = ["10.82.0.0/24"]
}

vm "odd" {
  cpus       = %d
  cpus_max   = 3
  cpu_model  = "x86-64-v2"
  memory     = "160MiB"
  memory_max = "256MiB"
  machine    = "q35"
  firmware   = "uefi"
  tpm        = true
  rng        = "off"
  cpu_topology {
    sockets = 3
    cores   = 1
    threads = 1
  }
  boot {
    kernel = "vmlinuz"
    initrd = "initrd"
    args   = %q
  }
  disk "data" {
    size = "1MiB"

    write_iops_max             = 10
    write_bytes_per_second_max = "256KiB"
  }
  cdrom "cd" {
    image = "first"
    bus   = "scsi"
  }
  nic { network = "island" }
}
`

// another starts a guest that is unlike the others, which sees what it was given, and
// gives it a CPU and memory while it runs. With all of that it moves.
func (g *guests) another(t *testing.T) {
	g.endAddressServers()
	guest := lab.TinyGuestFor(t)
	for name, file := range map[string]string{"vmlinuz": guest.Kernel, "initrd": guest.Initrd} {
		g.Must("image", "create", name, "--file", file, "--format", api.FormatRaw)
	}
	g.apply(t, oddFile, 2, lab.KernelArgs)
	g.saysVM(t, "odd", "firmware=uefi")
	g.asksVM("odd", "grep 'physical id' /proc/cpuinfo | sort -u | wc -l; ls /sys/class/tpm; echo random-$(cat /sys/class/misc/hw_random/rng_available)-", `\b2\s+tpm0\s+random--`)
	contains(t, g.Must("vm", "list", "-o", "wide"), "x86-64-v2")
	g.asksVM("odd", takesAddress, `got-10\.82\.0\.\d+-mtu-\d*-by-\s`) // by no router
	g.apply(t, oddFile, 3, lab.KernelArgs)
	g.asksVM("odd", "echo 1 >/sys/devices/system/cpu/cpu2/online; echo cpus-$(nproc)", `cpus-3\b`)
	g.Must("vm", "set", "odd", "--memory", "224MiB")
	g.asksVM("odd", "usleep 200000; awk '/MemTotal/{print $2 > 180000 ? \"more\" : \"less\"}' /proc/meminfo", "more")
	g.wanders(t)
	g.keepsVariables(t)
	g.Must("network", "delete", "island", "--yes")
}

const (
	// notes makes the guest write down what must be the same after it has moved: the
	// measurements in its TPM, its address, and what is on its disk.
	notes = `cat /sys/class/tpm/tpm0/pcr-sha256/*; ip addr show dev eth0 | grep -o 'inet 10[^ ]*'; dd if=/dev/vda bs=64k 2>/dev/null | md5sum`
	// synced makes it write so many times so many bytes, each of which its disk has
	// before the next, and tells how many hundredths of a second that took.
	synced = `now() { cut -d' ' -f1 /proc/uptime | tr -d .; }; was=$(now); for n in $(seq %d); do ` +
		`dd if=/dev/urandom of=/dev/vda bs=%d seek=$n count=1 conv=fsync 2>/dev/null; done; echo took-$(($(now)-was))-`
)

var tookLine = regexp.MustCompile(`took-(\d+)-`)

// wanders moves the odd guest to another node and back. It goes on with all that it has:
// its disk and how fast that is, its disc, its address, and what its firmware and its TPM
// remember.
func (g *guests) wanders(t *testing.T) {
	t.Helper()
	was := waitRunning(t, g.conn, "odd", time.Minute)
	g.heldBack(t, 21, 512, 1900*time.Millisecond) // 10 writes a second
	g.asksVM("odd", "("+notes+") >/tmp/notes; echo measured-$(grep -c '[1-9]' /sys/class/tpm/tpm0/pcr-sha256/0)", "measured-1")
	variables := g.variablesOf(t, was)
	for _, to := range []string{g.Others(g.Node(was.Owner))[0].Name, was.Owner} {
		r := g.Must("vm", "migrate", "odd", "--to", to, "--copy-storage")
		is := waitRunning(t, g.conn, "odd", time.Minute)
		t.Logf("it moved to %s in %v", to, r.Took.Round(time.Millisecond))
		if is.Owner != to || is.Restarts != was.Restarts || !is.StartedAt.Equal(was.StartedAt) {
			t.Fatalf("the instance was %+v and is %+v, want it on %s", was, is, to)
		}
		g.asksVM("odd", "ip addr flush dev eth0; "+takesAddress+"; ("+notes+") | cmp - /tmp/notes && echo all-the-$((40+2))", "all-the-42")
		g.asksVM("odd", lab.DiscRead+"; echo cpus-$(nproc)", `(?s)the first disc.*cpus-3\b`)
		if now := g.variablesOf(t, is); !bytes.Equal(now, variables) {
			t.Errorf("on %s the variables of its firmware are others", to)
		}
	}
	g.heldBack(t, 9, 64<<10, 1900*time.Millisecond) // 256 KiB a second
	g.Must("vm", "disk", "limit", "odd", "data", "--write-iops-max", "5", "--write-bytes-max", "0")
	g.heldBack(t, 11, 512, 1900*time.Millisecond)
}

// heldBack has the odd guest write to its disk, which must not take less time than that:
// QEMU lets a tenth of a second's worth pass at once.
func (g *guests) heldBack(t *testing.T, writes, bytes int, least time.Duration) {
	t.Helper()
	answer := tookLine.FindStringSubmatch(g.asksVM("odd", fmt.Sprintf(synced, writes, bytes), tookLine.String()))
	hundredths, err := strconv.Atoi(answer[1])
	if took := time.Duration(hundredths) * 10 * time.Millisecond; err != nil || took < least {
		t.Errorf("%d writes of %d bytes took %v, %v; want at least %v", writes, bytes, took, err, least)
	}
}

// variablesOf are those of the firmware of a guest, on the node that has it.
func (g *guests) variablesOf(t *testing.T, i *api.Instance) []byte {
	t.Helper()
	files := filesNamed(t, g.Node(i.Owner).Dir, "nvram.fd")
	if len(files) != 1 {
		t.Fatalf("%s has the variables %v", i.Owner, files)
	}
	raw, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// removed takes a node out for good.
func (g *guests) removed(t *testing.T) {
	contains(t, g.Must("cluster", "status"), "quorum: ", "HA protection: ", "spare capacity: ")
	g.Must("node", "drain", "node3")
	harness.Until(t, time.Minute, "the node may go", func() (bool, string) {
		r := g.Run("node", "remove", "node3", "--yes")
		return r.Status == 0, r.String()
	})
	if r := g.Must("node", "list"); strings.Contains(r.Stdout, "node3") {
		t.Errorf("the node is still there: %v", r)
	}
}
