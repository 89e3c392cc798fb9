//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	// travellerFile describes a guest that is reached from outside.
	travellerFile = `
network "lan" {
  driver = "bridge"
  bridge = "` + lanBridge + `"
  uplink = true
}

vm "web" {
  cpus   = 1
  memory = "128MiB"
  disk "root" {
    image = "tiny"
    size  = "256MiB"
  }
  nic {
    network = "lan"
  }
}
`
	// countOn makes the guest write one number after another to its disk, each to
	// a sector of its own. Once the disk has it, it says so on its console, and
	// sends it over the network.
	countOn = `ip addr add ` + lanGuest + `/24 dev eth0;(n=0;while :;do n=$((n+1));echo $n|dd of=/dev/vda bs=512 seek=$((400000+n)) conv=sync,fsync 2>/dev/null&&` +
		`echo "wrote $n" >/dev/ttyS0&&echo $n;usleep 200000;done|nc ` + lanObserver + ` ` + lanPort + `)&`
	// compareDisk makes the guest compare its disk, and not what it remembers of
	// it, with what it has written. The mark is split so that the echo of the
	// line has none.
	compareDisk = `echo 3 >/proc/sys/vm/drop_caches;dd if=/dev/vda bs=512 skip=400001 count=%d 2>/dev/null|tr -d '\000' >/tmp/a;seq 1 %[1]d >/tmp/b;cmp /tmp/a /tmp/b&&echo DISK''-WHOLE||echo DISK''-TORN`
	// moveBandwidth makes a migration of the tiny guest take some seconds.
	moveBandwidth   = 32 * api.MiB
	consolePatience = 2 * time.Minute
)

var wroteLine = regexp.MustCompile(`wrote (\d+)\r?\n`)

// counting is a guest that counts on its disk, on its console and over the
// network.
type counting struct {
	*guests
	lan    *lan
	runner *runnerWatch
	last   int // number that it said last that its disk has
}

// foundByARP has the guest talk to its node. Its agent is ended, it has no lease, and it gives
// itself an address that nobody has heard of.
func (g *counting) foundByARP(t *testing.T) {
	const node, guest = "10.98.0.1", "10.98.0.2"
	ip := func(verb string) {
		if r := harness.RunProgram(t, nil, "nsenter", "--net="+g.lab.Nodes()[g.owner()].NetNS(), "ip", "address", verb, node+"/24", "dev", lanBridge); r.Status != 0 {
			t.Fatal(r)
		}
	}
	ip("add")
	defer ip("delete")
	g.expect("kill -9 $(cat /run/qemu-ga.pid);ip addr add "+guest+"/24 dev eth0;until ping -c 1 "+node+";do :;done", "1 packets received")
	g.Must("vm", "create", "news", "--memory", "32MiB", "--node", g.vm.Owner) // which has the node look at its guests
	harness.Until(t, time.Minute, "its address is shown", func() (bool, string) {
		r := g.Run("vm", "show", "web")
		return strings.Contains(r.Stdout, guest), r.String()
	})
	g.Must("vm", "delete", "news", "--yes")
}

// arrived checks that the guest is at a node, and nowhere else, and counts on
// from where it was.
func (g *counting) arrived(t *testing.T, to string) {
	t.Helper()
	is := waitRunning(t, g.conn, "web", time.Minute)
	if is.Owner != to || is.Name != g.vm.Name || !is.StartedAt.Equal(g.vm.StartedAt) || is.Restarts != g.vm.Restarts {
		t.Fatalf("the instance was %+v and is %+v, want it on %s", g.vm, is, to)
	}
	g.vm = is
	harness.Until(t, time.Minute, "the domain is on "+to+" alone", func() (bool, string) {
		states := g.runner.states()
		return len(states) == 1 && states[to] == libvirt.DomainRunning, fmt.Sprint(states)
	})
	if g.qemu() == 0 { // it fails the test when there are two
		t.Fatal("no process executes the guest")
	}
	g.counts(t)
}

// say types a line on the guest's console, and waits until the guest has all of it: what it has not
// read when the console is closed is lost. A prompt would not tell, as it may be of the line before.
func (g *counting) say(line string) {
	g.t.Helper()
	g.expect("echo LINE''-READ;"+line, "LINE-READ")
}

// expect types a line on the guest's console and waits for an answer.
func (g *counting) expect(line, answer string) {
	g.t.Helper()
	g.onConsole(false, line, func(seen string) bool {
		_, after, ok := strings.Cut(seen, "\n") // behind the echo
		return ok && strings.Contains(after, answer)
	})
}

// counts waits until the guest has written, and sent, a number above all
// before, and fails the test when one on this node's console is not above the one
// before.
func (g *counting) counts(t *testing.T) {
	t.Helper()
	was, highest := g.last, 0
	seen := g.onConsole(true, "", func(seen string) bool {
		for _, m := range wroteLine.FindAllStringSubmatch(seen, -1) {
			n, _ := strconv.Atoi(m[1])
			highest = max(highest, n)
		}
		return highest > was
	})
	before := 0
	for _, m := range wroteLine.FindAllStringSubmatch(seen, -1) {
		n, _ := strconv.Atoi(m[1])
		if n <= before {
			t.Fatalf("it wrote %d after %d: %q", n, before, seen)
		}
		before = n
	}
	g.last = highest
	harness.Until(t, time.Minute, "what was written is sent", func() (bool, string) {
		return g.lan.reached() >= highest, fmt.Sprintf("%d of %d", g.lan.reached(), highest)
	})
}

// onConsole types a line, unless it is empty, and returns what the console
// showed until that was enough.
func (g *counting) onConsole(replay bool, line string, enough func(string) bool) string {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), consolePatience)
	defer cancel()
	c, err := g.conn.Console(ctx, api.DefaultTenant, "web", replay)
	if err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	defer stop()
	if line != "" {
		if _, err := io.WriteString(c, line+"\n"); err != nil {
			g.t.Fatal(err)
		}
	}
	var seen strings.Builder
	for p := make([]byte, 4096); !enough(seen.String()); {
		n, err := c.Read(p)
		seen.Write(p[:n])
		if err != nil && !enough(seen.String()) {
			g.t.Fatalf("the console ended (%v) after %q", err, seen.String())
		}
	}
	return seen.String()
}
