//go:build lab

package cluster_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// virsh runs on the node of the VM.
func (g *backedUp) virsh(args ...string) string {
	g.t.Helper()
	uri := "qemu+unix:///system?socket=" + g.lab.Sockets()[g.owner()]
	return g.program("virsh", append([]string{"-q", "-c", uri}, args...)...)
}

func (g *backedUp) program(name string, args ...string) string {
	g.t.Helper()
	out, err := exec.CommandContext(g.t.Context(), name, args...).CombinedOutput()
	if err != nil {
		g.t.Fatalf("%s %q: %v: %s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// failing waits until a condition of the VM fails, or until it does not.
func (g *backedUp) failing(code string, want bool) (found api.Condition) {
	g.t.Helper()
	harness.Until(g.t, 40*time.Second, fmt.Sprintf("%s fails: %v", code, want), func() (bool, string) {
		var health api.Explanation
		r := g.Must("why", "vm/web", "-o", "json")
		decode(g.t, r, &health)
		for _, c := range health.Conditions {
			if c.Code == code && c.State == api.ConditionFailing {
				found = c
				return want, c.Reason
			}
		}
		return !want, fmt.Sprintf("%s: %+v", health.Summary, health.Conditions)
	})
	return found
}

func (g *backedUp) refused(args ...string) {
	g.t.Helper()
	r := g.Run(args...)
	if r.Status <= 0 || !strings.Contains(r.Stdout+r.Stderr, "redirected") {
		g.t.Errorf("%q is not refused for the redirected writes: %s", args, r)
	}
}

func (g *backedUp) startAgain() {
	g.t.Helper()
	g.Must("vm", "start", "web")
	g.vm = waitRunning(g.t, g.conn, "web", time.Minute)
	g.talk("", "tick ")
	g.asks("echo up-$((1+1))", "up-2")
}

func (g *backedUp) overlay(name string) {
	g.t.Helper()
	g.virsh("snapshot-create-as", "default.web", name, "--disk-only", "--atomic")
}

func TestDisksThatVirshChangesLoseNoWrites(t *testing.T) {
	t.Parallel()
	g := &backedUp{guests: startGuestsOn(t, 2), store: filepath.Join(t.TempDir(), "store"), key: filepath.Join(t.TempDir(), "key")}
	g.Must("apply", "-f", firstVM(t))
	g.Must("backup-store", "create", "vault", "--url", g.store, "--recovery-key-out", g.key)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	g.write(1)
	g.backUp(false)
	g.Must("vm", "set", "web", "--standby-rpo", "1h")
	g.Must("standby", "sync", "web")
	g.commitsLive()
	g.mergesAfterACrash()
	g.findsAnOverlayWithoutItsDomain()
	g.takesACopy()
	g.takesAReplacement()
	g.otherDrift()
}

func (g *backedUp) commitsLive() {
	pid := g.qemu()
	g.overlay("live")
	g.write(2)
	g.refused("backup", "create", "web", "--name", "stale")
	g.refused("standby", "sync", "web")
	g.refused("vm", "snapshot", "create", "web", "stale")
	g.refused("vm", "migrate", "web", "--copy-storage")
	g.refused("vm", "clone", "web", "stale")
	g.refused("vm", "export", "web", "--out", filepath.Join(g.t.TempDir(), "out"))
	contains(g.t, g.Must("vm", "restart", "web", "--plan"), "merged or discarded")
	g.refused("vm", "restart", "web")
	g.Must("vm", "label", "web", "edited=yes", "--no-wait") // must not replace the drive or the definition
	g.write(3)

	_, command, _ := strings.Cut(g.failing(api.EventVMWritesRedirected, true).Advice.Manual, ": virsh ")
	g.virsh(strings.Fields(command)...)
	g.virsh("snapshot-delete", "default.web", "live", "--metadata")
	g.failing(api.EventVMWritesRedirected, false)
	g.write(4)
	g.backUp(false)
	g.same(g.t, pid)
}

// mergesAfterACrash has two overlays that only libvirt's persistent definition remembers.
func (g *backedUp) mergesAfterACrash() {
	node, host := g.Nodes[g.owner()], g.lab.Nodes()[g.owner()]
	g.write(5)
	restart := g.withoutAgent(node)
	g.overlay("one")
	g.writeBehind(6)
	g.overlay("two")
	g.writeBehind(7)
	if err := errors.Join(host.Kill(), syscall.Kill(g.qemu(), syscall.SIGKILL)); err != nil {
		g.t.Fatal(err)
	}
	if err := host.Restart(g.t.Context()); err != nil {
		g.t.Fatal(err)
	}
	restart()
	g.failing(api.EventVMWritesRedirected, true)
	g.failing(api.EventVMDown, true)
	if pid := g.qemu(); pid != 0 {
		g.t.Fatalf("process %d runs the guest without its writes", pid)
	}
	g.Must("vm", "stop", "web")
	g.refused("backup", "create", "web", "--name", "stale")
	g.refused("vm", "clone", "web", "stale")
	g.refused("vm", "export", "web", "--out", filepath.Join(g.t.TempDir(), "out"))
	g.Must(g.failing(api.EventVMWritesRedirected, true).Advice.Parts.Words...)
	g.startAgain()
	g.backUp(false)
}

func (g *backedUp) withoutAgent(node *harness.Node) (restart func()) {
	node.Kill()
	return func() {
		node.Start()
		node.Ready(time.Minute)
	}
}

// writeBehind writes a line through the guest's drive while no agent serves its console.
func (g *backedUp) writeBehind(n int) {
	g.t.Helper()
	text := fmt.Sprintf("line-%d\n", n)
	drive := "-d /machine/peripheral/ua-disk-root/virtio-backend"
	for i, c := range []byte(text) {
		g.virsh("qemu-monitor-command", "default.web", "--hmp", fmt.Sprintf(`qemu-io %s "write -P %d %d 1"`, drive, c, lineOffset(n)+i))
	}
	g.virsh("qemu-monitor-command", "default.web", "--hmp", "qemu-io "+drive+" flush")
	g.lines = append(g.lines, n)
}

// findsAnOverlayWithoutItsDomain is what another node finds after a failover that came before any report.
func (g *backedUp) findsAnOverlayWithoutItsDomain() {
	restart := g.withoutAgent(g.Nodes[g.owner()])
	g.overlay("unwanted")
	g.writeBehind(8)
	g.virsh("destroy", "default.web")
	g.virsh("undefine", "default.web", "--snapshots-metadata")
	restart()
	g.failing(api.EventVMWritesRedirected, true)
	g.failing(api.EventVMDown, true)
	discard := []string{"vm", "adopt-disks", "web", "--disk", "root", "--discard-writes"}
	contains(g.t, g.Must(append(discard, "--plan")...), "loses all writes")
	g.Wants(4, discard...)
	g.Must(append(discard, "--yes")...)
	g.lines = g.lines[:len(g.lines)-1]
	g.startAgain()
	g.backUp(false)
}

func (g *backedUp) besideDisk(name string) string {
	return filepath.Join(filepath.Dir(strings.Fields(g.virsh("domblklist", "default.web"))[1]), name)
}

func (g *backedUp) takesACopy() {
	g.virsh("blockcopy", "default.web", "vda", g.besideDisk("copy.img"), "--transient-job", "--wait", "--pivot")
	g.write(9)
	g.refused("backup", "create", "web", "--name", "stale")
	g.Must(g.failing(api.EventVMWritesRedirected, true).Advice.Parts.Words...)
	g.Must(append(g.failing(api.EventVMWritesRedirected, true).Advice.Parts.Words, "--yes")...)
	g.startAgain()
	g.backUp(false)
}

// takesAReplacement has a drive that libvirt forgets when the guest ends.
func (g *backedUp) takesAReplacement() {
	g.Must("vm", "disk", "attach", "web", "data", "--size", "8MiB")
	drives := strings.Fields(g.virsh("domblklist", "default.web"))
	volume, other := drives[slices.Index(drives, "vdb")+1], g.besideDisk("other.img")
	g.program("qemu-img", "create", "-q", "-f", "raw", other, "8M")
	g.virsh("detach-disk", "default.web", "vdb")
	g.failing(api.EventVMDisksDrifted, true)
	g.virsh("attach-disk", "default.web", other, "vdb")
	g.talk("until [ -b /dev/vdb ];do sleep 1;done;echo new|dd of=/dev/vdb conv=fsync&&echo WRI''TTEN", "WRITTEN")
	g.Must(g.failing(api.EventVMWritesRedirected, true).Advice.Parts.Words...)
	g.refused("backup", "create", "web", "--name", "stale")
	merge := append(g.failing(api.EventVMWritesRedirected, true).Advice.Parts.Words, "--yes")
	g.program("touch", volume) // as QEMU does at its exit, if a capture has kept the detached volume open
	g.Must(merge...)
	harness.Until(g.t, time.Minute, "the merge is refused", func() (bool, string) {
		reason := g.failing(api.EventVMWritesRedirected, true).Reason
		return strings.Contains(reason, "run touch"), reason
	})
	g.program("touch", other)
	g.Must(merge...)
	g.failing(api.EventVMWritesRedirected, false)
	g.program("qemu-img", "compare", "-f", "raw", "-F", "qcow2", other, volume)
	g.Must("vm", "disk", "detach", "web", "data", "--delete", "--yes")
	g.startAgain()
}

func (g *backedUp) otherDrift() {
	extra := g.besideDisk("extra.img")
	g.program("qemu-img", "create", "-q", "-f", "raw", extra, "8M")
	g.virsh("attach-disk", "default.web", extra, "sdb", "--targetbus", "scsi")
	g.failing(api.EventVMDisksDrifted, true)
	g.write(10)
	g.backUp(true)
	g.Must(g.failing(api.EventVMDisksDrifted, true).Advice.Parts.Words...)
	g.failing(api.EventVMDisksDrifted, false)
	g.startAgain()

	g.virsh("blockresize", "default.web", "vda", "300MiB")
	advice := g.failing(api.EventVMDisksDrifted, true)
	contains(g.t, g.Wants(4, "vm", "migrate", "web", "--copy-storage"), "resized outside debvisor")
	g.Must(advice.Advice.Parts.Words...)
	g.failing(api.EventVMDisksDrifted, false)
	g.Must("standby", "sync", "web")
	g.Must("vm", "migrate", "web", "--copy-storage")
	g.write(11)
	g.backUp(false)
}
