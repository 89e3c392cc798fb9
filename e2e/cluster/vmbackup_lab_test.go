//go:build lab

package cluster_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// backedUp is a guest that writes numbered lines to its disk, each in a block of its own behind its file system.
type backedUp struct {
	*guests
	store, key string
	lines      []int // that the disk has now
	made       int   // backups
}

func lineOffset(n int) int { return (200 + n) << 20 }

func (g *backedUp) write(n int) {
	g.t.Helper()
	g.talk(fmt.Sprintf("echo line-%d|dd of=/dev/vda bs=512 seek=%d conv=sync,fsync&&echo WRI''TTEN", n, lineOffset(n)/512), "WRITTEN")
	g.lines = append(g.lines, n)
}

// backUp takes a backup, and checks that it has exactly the guest's lines.
func (g *backedUp) backUp(incremental bool) (b api.Backup) {
	g.t.Helper()
	g.made++
	decode(g.t, g.Must("backup", "create", "web", "--name", fmt.Sprint("b", g.made), "-o", "json"), &b)
	g.t.Logf("%s: read %d, added %d in %v; quiesced %v; %s", b.Name, b.ReadBytes, b.AddedBytes, b.Duration, b.Quiesced, b.FullRead)
	if incremental && (b.FullRead != "" || b.ReadBytes > 4*api.MiB) {
		g.t.Errorf("%s is not incremental", b.Name)
	}
	disk, want := extracted(g.t, nil, b.Name, g.store, g.key), make([]byte, 16<<20)
	for _, n := range g.lines {
		copy(want[n<<20:], fmt.Sprintf("line-%d\n", n))
	}
	if !bytes.Equal(disk[lineOffset(0):lineOffset(16)], want) {
		g.t.Errorf("%s does not have exactly the lines %v", b.Name, g.lines)
	}
	return b
}

func TestARealGuestIsBackedUpAndRestored(t *testing.T) {
	t.Parallel()
	g := &backedUp{guests: startGuests(t), store: filepath.Join(t.TempDir(), "store"), key: filepath.Join(t.TempDir(), "key")}
	g.Must("apply", "-f", firstVM(t))
	g.Must("backup-store", "create", "vault", "--url", g.store, "--recovery-key-out", g.key)
	g.booted(t)
	g.write(1)
	g.backUp(false)
	g.write(2)
	g.backUp(true)
	g.Must("vm", "snapshot", "create", "web", "two")

	g.write(3)
	g.Must("vm", "stop", "web")
	g.backUp(true)
	ready := func() {
		harness.Until(t, time.Minute, "the console opens", func() (bool, string) { // a rollback returns before the VM boots
			console, err := g.conn.Console(t.Context(), api.DefaultTenant, "web", false)
			if err == nil {
				_ = console.Close()
			}
			return err == nil, fmt.Sprint(err)
		})
		g.talk("", "tick ") // booted would see the previous boot, and the boot loader swallows input
		g.asks("echo up-$((1+1))", "up-2")
	}
	g.Must("vm", "start", "web")
	ready()
	g.write(4)
	g.backUp(true)

	g.write(5)
	g.Must("vm", "migrate", "web", "--copy-storage")
	g.write(6)
	g.backUp(false)
	g.write(7)
	last := g.backUp(true)

	g.Must("vm", "snapshot", "revert", "web", "two", "--yes")
	ready()
	g.lines = g.lines[:2]
	g.write(8)
	g.backUp(false)

	contains(t, g.Must("backup", "test", last.Name), "the guest agent answered")
	g.Must("vm", "stop", "web")
	began := time.Now()
	g.Must("backup", "restore", last.Name, "--replace", "--start")
	t.Logf("restored in place in %v", time.Since(began))
	ready()
	g.lines = []int{1, 2, 3, 4, 5, 6, 7}
	g.backUp(false)
}
