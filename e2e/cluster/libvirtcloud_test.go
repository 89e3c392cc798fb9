//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// cloudExample is the file that the guide applies.
const cloudExample = "docs/examples/cloud-init.hcl"

// TestCloudInitSetsARealGuestUp starts a guest with Debian's cloud-init, which finds
// the seed and does all that it says. Its user then gets a password through the
// guest's agent, and logs in with it. All is asked of the node that does not have it.
func TestCloudInitSetsARealGuestUp(t *testing.T) {
	t.Parallel()
	lab.Require(t)
	guest, l := lab.CloudGuestFor(t), lab.StartLibvirt(t, 2)
	c := harness.Start(t, harness.Options{Nodes: 2, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--image", "debian=" + guest.Disk, "--image", "vmlinuz=" + guest.Kernel, "--image", "initrd=" + guest.Initrd, "--libvirt-socket", l.Sockets()[0], "--libvirt-socket", l.Sockets()[1]}})
	g := &guests{Cluster: c, t: t, lab: l}
	file, secret := filepath.Join(t.TempDir(), "cloud.hcl"), filepath.Join(t.TempDir(), "secret")
	const password = "correct:horse 7"
	example, err := os.ReadFile(filepath.Join(harness.Root(t), cloudExample))
	if err != nil {
		t.Fatal(err)
	}
	small := strings.NewReplacer(`"debian-13"`, `"debian"`, `"10GiB"`, `"1GiB"`, `"1GiB"`, `"256MiB"`).Replace(string(example))
	boot := "\n  boot {\n    kernel = \"vmlinuz\"\n    initrd = \"initrd\"\n    args = \"" + lab.KernelArgs + "\"\n  }"
	booting := strings.Replace(small, `vm "shop" {`, `vm "web" {`+boot, 1)
	if err := os.WriteFile(file, []byte(booting), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(secret, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("apply", "-f", file)
	other := c.Others(c.Node(waitRunning(t, c.Client(20*time.Second), "web", time.Minute).Owner))[0]
	c.Env, g.conn = append(c.Env, "DEBVISOR_ADDR="+other.Address), c.Client(20*time.Second, other)
	t.Logf("it was ready after %v", g.says(t, "CLOUD-READY shop ").Round(time.Second))
	harness.Until(t, time.Minute, "the guest's agent sets a password", func() (bool, string) {
		r := c.Run("vm", "guest", "set-password", "web", "ada", "--password-file", secret)
		return r.Status == 0, r.String()
	})
	harness.Until(t, time.Minute, "its address is shown", func() (bool, string) {
		r := c.Run("vm", "show", "web")
		return r.Status == 0 && strings.Contains(r.Stdout, "10.80.0.77"), r.String()
	})
	seen := g.talk("", "login:", "ada", "Password:", "wrong", "login:", "ada", "Password:", password, "ada@shop:",
		`id; cat ~/.ssh/authorized_keys; stat -c 'motd-%a' /etc/motd; ls /run; cat /run/apt-get; ip addr show dev eth0; echo all-$((40+2))`, "all-42")
	for _, want := range []string{"Login incorrect", "Mind the gap.", "(ada)", "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHUbDYjIGRgLlHDyaGdoAZpaLZmHyXkZi6XWmVgxGJEZ ada@home",
		"motd-444", "it ran", "install nginx", "inet 10.80.0.77/24", "inet6 fd80::77/64"} {
		if !strings.Contains(seen, want) {
			t.Errorf("the guest does not say %q", want)
		}
	}
	if t.Failed() {
		t.Logf("it says %s", seen)
	}
	g.worksOn()
}

// worksOn does to the running guest what people do to theirs, and has the guest see
// what it should.
func (g *guests) worksOn() {
	g.t.Helper()
	const disks, cards = "echo sizes $(cat /sys/class/block/vd?/size) end", "echo cards /sys/class/net/*"
	g.Must("vm", "disk", "attach", "web", "data", "--size", "64MiB", "--write-iops-max", "500")
	g.asks(disks, `sizes \d+ 131072 end`)
	g.Must("volume", "grow", "web-data", "--size", "96MiB")
	g.asks(disks, `sizes \d+ 196608 end`)
	g.Must("vm", "snapshot", "create", "web", "quiet", "--quiesce")
	contains(g.t, g.Must("vm", "guest", "info", "web", "-o", "yaml"), "hostname: shop", "mount: /")
	g.Must("vm", "clone", "web", "twin")
	g.Must("vm", "snapshot", "delete", "web", "quiet", "--yes")
	g.Must("image", "create", "golden", "--from-vm", "web", "--disk", "data")
	g.Must("vm", "guest", "fsfreeze", "web")
	g.Must("vm", "guest", "fsthaw", "web")
	contains(g.t, g.Must("vm", "stats", "web"), "cpu", "memory")
	g.Must("vm", "disk", "detach", "web", "data", "--delete", "--yes")
	g.asks(disks, `sizes \d+ end`)
	g.Must("vm", "nic", "attach", "web", "office")
	g.asks(cards, `net/eth1\b`)
	g.Must("vm", "log", "web", "--grep", "CLOUD-READY")
	picture := filepath.Join(g.t.TempDir(), "screen.png")
	g.Must("vm", "screenshot", "web", "-f", picture)
	if raw, err := os.ReadFile(picture); err != nil || !strings.HasPrefix(string(raw), "\x89PNG") {
		g.t.Errorf("the picture begins with %.8q, %v", raw, err)
	}
}

// talk types lines into the guest's console, each once what comes before it was
// answered, and returns what was printed meanwhile.
func (g *guests) talk(linesAndAnswers ...string) string {
	g.t.Helper()
	c, err := g.conn.Console(g.t.Context(), api.DefaultTenant, "web", false)
	if err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	defer time.AfterFunc(2*consolePatience, func() { _ = c.Close() }).Stop()
	all, p := "", make([]byte, 4096)
	for i := 0; i < len(linesAndAnswers); i += 2 {
		if _, err := fmt.Fprintln(c, linesAndAnswers[i]); err != nil {
			g.t.Fatal(err)
		}
		for seen := ""; !strings.Contains(seen, linesAndAnswers[i+1]); {
			n, err := c.Read(p)
			seen, all = seen+string(p[:n]), all+string(p[:n])
			if err != nil {
				g.t.Fatalf("the console ended (%v) before %q: %q", err, linesAndAnswers[i+1], all)
			}
		}
	}
	return all
}
