//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// guestOfASmallPool has its data in a pool that is nearly full.
const guestOfASmallPool = `
pool "small" {
  path  = "SMALL"
  nodes = ["node1"]
}

vm "web" {
  cpus   = 1
  memory = "128MiB"

  placement {
    node = "node1"
  }

  disk "root" {
    image = "tiny"
  }

  disk "data" {
    pool  = "small"
    size  = "128MiB"
    cache = "writeback"
  }
}
`

// TestAGuestWaitsForSpaceAndLosesNothing: the pool is warned of first; a guest
// that meets its end pauses and says why, and goes on by itself, with what it was
// about to write, when there is space again.
func TestAGuestWaitsForSpaceAndLosesNothing(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	small := filepath.Join(t.TempDir(), "small")
	harness.Tmpfs(t, small, 160<<20)
	if err := os.Chmod(small, 0o711); err != nil {
		t.Fatal(err)
	}
	g := startGuests(t)
	file := filepath.Join(t.TempDir(), "vm.hcl")
	if err := os.WriteFile(file, []byte(strings.Replace(guestOfASmallPool, "SMALL", small, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	g.Must("apply", "-f", file)
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	g.booted(t)
	pid := g.qemu()
	ballast := filepath.Join(small, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 110<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if w := g.warning(t); w != "" {
		t.Fatalf("the pool is warned of already: %s", w)
	}

	g.types("dd if=/dev/zero bs=1M count=25 | tr '\\000' x | dd of=/dev/vdb bs=1M conv=fsync; echo first-$((40+2))", "first-42")
	took := harness.Until(t, time.Minute, "the pool is warned of", func() (bool, string) { w := g.warning(t); return w != "", w })
	t.Logf("the pool was warned of after %v: %s", took.Round(time.Millisecond), g.warning(t))
	waitRunning(t, g.conn, "web", time.Minute) // it is not full yet
	g.types("(dd if=/dev/zero bs=1M count=60 | tr '\\000' y | dd of=/dev/vdb bs=1M seek=60 conv=fsync; echo second-$((40+2)) >/tmp/second) & echo begun-$((40+2))", "begun-42")
	took = harness.Until(t, 2*time.Minute, "the guest pauses and says why", func() (bool, string) {
		i := instanceOf(t, g.conn, "web")
		return i != nil && i.State == api.InstancePaused && strings.Contains(i.Reason, "i/o error") && strings.Contains(i.Reason, "space"), fmt.Sprintf("%+v", i)
	})
	t.Logf("it paused after %v", took.Round(time.Millisecond))

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	took = harness.Until(t, time.Minute, "the guest goes on by itself", func() (bool, string) {
		i := instanceOf(t, g.conn, "web")
		return i != nil && i.State == api.InstanceRunning, fmt.Sprintf("%+v", i)
	})
	t.Logf("it went on %v after there was space", took.Round(time.Millisecond))
	g.types("until [ -e /tmp/second ]; do sleep 1; done; echo is-$(dd if=/dev/vdb bs=1M skip=119 count=1 2>/dev/null | tr -d y | wc -c)-$(dd if=/dev/vdb bs=1M skip=24 count=1 2>/dev/null | tr -d x | wc -c)", "is-0-0")
	if now := g.qemu(); now != pid {
		t.Errorf("process %d became %d", pid, now)
	}
	harness.Until(t, time.Minute, "the warning ends", func() (bool, string) { w := g.warning(t); return w == "", w })
}

// warning is what node1 says of the small pool.
func (g *guests) warning(t *testing.T) string {
	t.Helper()
	n, _, err := client.Resource[api.Node](g.conn, api.KindNode).Get(t.Context(), "", "node1", client.ReadOptions{})
	if err != nil {
		return err.Error()
	}
	for _, p := range n.Pools {
		if p.Pool == "small" {
			return p.Warning
		}
	}
	return ""
}

// types types a line on the guest's console and waits for an answer that does not
// stand in the line.
func (g *guests) types(line, answer string) {
	g.t.Helper()
	const patience = 3 * time.Minute
	ctx, cancel := context.WithTimeout(g.t.Context(), patience)
	defer cancel()
	c, err := g.conn.Console(ctx, api.DefaultTenant, "web", false)
	if err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	if _, err := io.WriteString(c, "\n"+line+"\n"); err != nil {
		g.t.Fatal(err)
	}
	var seen strings.Builder
	for p := make([]byte, 4096); !strings.Contains(seen.String(), answer); {
		n, err := c.Read(p)
		seen.Write(p[:n])
		if err != nil {
			g.t.Fatalf("the console ended (%v) before %q: %q", err, answer, seen.String())
		}
	}
}
