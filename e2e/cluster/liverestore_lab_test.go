//go:build lab

package cluster_test

import (
	"bytes"
	"context"
	"crypto/md5" // #nosec G501 -- the guest's fastest checksum
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// The guest's old data is 8 MiB of random bytes behind its lines.
const (
	oldDataMiB   = 240
	oldDataBytes = 8 << 20
)

// restoredLive is a guest that is restored in place from the backup b1.
type restoredLive struct {
	*backedUp
	libvirt *libvirt.Libvirt
	domain  libvirt.Domain
	old     []byte
}

func (g *restoredLive) prompt() { g.asks("echo up-$((1+1))", "up-2") }

// throttle slows every block job of the guest down to almost nothing, until lift is called.
func (g *restoredLive) throttle() (lift func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var loop sync.WaitGroup
	limit := func(bytes uint64) { // it fails while there is no job
		_ = g.libvirt.DomainBlockJobSetSpeed(g.domain, "vda", bytes, libvirt.DomainBlockJobSpeedBandwidthBytes)
	}
	loop.Go(func() {
		for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
			limit(16 << 10)
		}
		limit(0)
	})
	return func() { cancel(); loop.Wait() }
}

func (g *restoredLive) restore() {
	g.t.Helper()
	began := time.Now()
	contains(g.t, g.Must("backup", "restore", "b1", "--replace", "--no-safety-backup", "--yes", "--live", "--node", g.vm.Owner),
		"still being restored")
	returned := time.Since(began)
	g.prompt()
	g.t.Logf("live restore: the command returned after %v, the prompt came after %v", returned, time.Since(began))
	g.lines = []int{1}
}

func (g *restoredLive) filling() bool {
	return strings.Contains(g.Must("volume", "list").Stdout, "restoring")
}

// finishes waits for the end of the restore, and checks that the disk has the old data and the new lines.
func (g *restoredLive) finishes() {
	g.t.Helper()
	took := harness.Until(g.t, 3*time.Minute, "the disk is filled", func() (bool, string) {
		return !g.filling(), g.Must("volume", "list").Stdout
	})
	g.t.Logf("filled after %v", took)
	if disk := extracted(g.t, nil, g.backUp(false).Name, g.store, g.key); !bytes.Equal(disk[oldDataMiB<<20:][:oldDataBytes], g.old) {
		g.t.Error("the old data differs")
	}
}

// readsWithoutAgent has the guest read unfilled blocks while its agent is dead.
func (g *restoredLive) readsWithoutAgent() {
	pid, node := g.qemu(), g.Nodes[g.owner()]
	g.talk(fmt.Sprintf("(sleep 5; dd if=/dev/vda bs=1M skip=%d count=8|md5sum)& echo BEG''UN", oldDataMiB), "BEGUN")
	node.Kill()
	harness.Until(g.t, time.Minute, "the guest pauses", func() (bool, string) {
		state, reason, err := g.libvirt.DomainGetState(g.domain, 0)
		return state == int32(libvirt.DomainPaused) && reason == int32(libvirt.DomainPausedIoerror), fmt.Sprint(state, reason, err)
	})
	node.Start()
	node.Ready(time.Minute)
	began := time.Now()
	g.says(g.t, fmt.Sprintf("%x", md5.Sum(g.old))) // #nosec G401 -- see the import
	g.t.Logf("the guest had read its data %v after its agent was back", time.Since(began))
	g.asks("echo errors-$(dmesg|grep -c 'I/O error')", "errors-0")
	if now := g.qemu(); now != pid {
		g.t.Errorf("process %d became %d", pid, now)
	}
}

func TestARealGuestRunsWhileItIsRestored(t *testing.T) {
	t.Parallel()
	g := &restoredLive{backedUp: &backedUp{guests: startGuests(t), store: filepath.Join(t.TempDir(), "store"),
		key: filepath.Join(t.TempDir(), "key")}}
	g.Must("apply", "-f", firstVM(t))
	g.Must("backup-store", "create", "vault", "--url", g.store, "--recovery-key-out", g.key)
	g.booted(t)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.libvirt, g.domain = g.daemon(g.owner()), libvirt.Domain{UUID: libvirt.UUID(uuid.MustParse(g.vm.Name))}
	g.write(1)
	g.talk(fmt.Sprintf("head -c %d /dev/urandom|dd of=/dev/vda bs=1M seek=%d conv=fsync&&echo WRI''TTEN", oldDataBytes, oldDataMiB), "WRITTEN")
	g.old = extracted(t, nil, g.backUp(false).Name, g.store, g.key)[oldDataMiB<<20:][:oldDataBytes]
	g.Must("vm", "stop", "web")
	began := time.Now()
	g.Must("vm", "start", "web")
	g.prompt()
	t.Logf("normal start: the prompt came after %v", time.Since(began))
	g.Must("vm", "stop", "web")

	lift := g.throttle()
	g.restore()
	g.write(2)
	g.readsWithoutAgent()
	g.write(3)
	if r := g.Run("vm", "snapshot", "create", "web", "early"); r.Status == 0 || !strings.Contains(r.Stderr, "being restored") {
		t.Errorf("a snapshot was not refused: %v", r)
	}
	lift()
	g.finishes()
	g.Must("vm", "snapshot", "create", "web", "late")
	g.Must("vm", "snapshot", "delete", "web", "late", "--yes")
	g.Must("vm", "stop", "web")

	defer g.throttle()() // this time QEMU is killed, and the disk is filled while the VM is stopped
	g.restore()
	g.write(4)
	pid := g.qemu()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	harness.Until(t, time.Minute, "the guest runs again", func() (bool, string) {
		return instanceOf(t, g.conn, "web").Restarts > 0 && g.qemu() != 0 && g.qemu() != pid, g.Must("vm", "list").Stdout
	})
	waitRunning(t, g.conn, "web", time.Minute)
	g.prompt()
	g.write(5)
	if !g.filling() {
		t.Error("the disk was filled before the VM was stopped")
	}
	g.Must("vm", "stop", "web")
	g.finishes()
	g.Must("vm", "start", "web")
	g.prompt()
}
