//go:build lab

package libvirt_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/digitalocean/go-libvirt/socket/dialers"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const xenPatience = 10 * time.Minute

// xenHost is the dom0 that make lab-xen-adapter runs this test in. Adapters reach its libvirt through a proxy that a test can cut.
type xenHost struct {
	config libvirt.Config
	client *golibvirt.Libvirt
	cut    func()
}

func newXenHost(t *testing.T) *xenHost {
	if os.Getenv("DEBVISOR_DOM0") != "1" {
		t.Skip("requires the dom0 of make lab-xen-adapter")
	}
	dir, err := os.MkdirTemp("/var/tmp", "xen") //nolint:usetesting // socket paths must be short
	xenOK(t, err)
	x := &xenHost{config: libvirt.Config{
		Socket: filepath.Join(dir, "proxy"), ClusterID: uuid.NewString(), StateDir: dir, Accel: libvirt.AccelXen,
		Guard: libvirt.GuardProgram("guard"),
	}}
	x.client = golibvirt.NewWithDialer(dialers.NewLocal(dialers.WithSocket(libvirt.DefaultSocket)))
	xenOK(t, x.client.ConnectToURI(golibvirt.XenSystem))
	x.heal(t)
	t.Cleanup(func() {
		x.cut()
		xenOK(t, errors.Join(x.client.Disconnect(), os.RemoveAll(dir)))
	})
	return x
}

func xenOK(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func xenEventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(xenPatience); !done(); <-time.After(2 * time.Second) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (x *xenHost) heal(t testing.TB) {
	l, err := net.Listen("unix", x.config.Socket)
	xenOK(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	x.cut = func() {
		_ = l.Close()
		cancel()
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			if far, err := net.Dial("unix", libvirt.DefaultSocket); err == nil {
				go libvirt.JoinStreams(ctx, near, far)
			}
		}
	}()
}

func (x *xenHost) open(t testing.TB) *libvirt.Hypervisor {
	h, err := libvirt.Open(x.config)
	xenOK(t, err)
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func (x *xenHost) spec(mode string) plugins.DomainSpec {
	id := uuid.NewString()
	const quiet = " quiet mitigations=off cryptomgr.notests nokaslr init_on_alloc=0 no_timer_check sysrq_always_enabled"
	boot := &plugins.BootSpec{Kernel: "/srv/guest/vmlinux", Initrd: "/srv/guest/initrd", Args: "console=hvc0" + quiet}
	if mode == api.XenHVM {
		boot.Kernel = "/srv/guest/vmlinuz"
		boot.Args = "console=ttyS0" + quiet
	}
	return plugins.DomainSpec{
		ID: id, Name: "adapter." + id[:8], ClusterID: x.config.ClusterID, Gen: 1, CPUs: 1, MemoryBytes: 256 * api.MiB,
		Hypervisor: api.HypervisorXen, XenMode: mode, Boot: boot,
	}
}

// disk is an overlay on the tiny guest's image.
func (x *xenHost) disk(t testing.TB, name string) plugins.DiskSpec {
	path := filepath.Join(x.config.StateDir, uuid.NewString())
	xenOK(t, exec.Command("qemu-img", "create", "-f", "qcow2", "-F", "qcow2", "-b", "/srv/guest/tiny.qcow2", path).Run())
	return plugins.DiskSpec{Name: name, Source: plugins.Source{Path: path, Format: api.FormatQCOW2}}
}

func (x *xenHost) handle(t testing.TB, id string) golibvirt.Domain {
	d, err := x.client.DomainLookupByUUID(golibvirt.UUID(uuid.MustParse(id)))
	xenOK(t, err)
	return d
}

// crash makes the guest's kernel panic, and waits until Xen has destroyed the domain.
func (x *xenHost) crash(t testing.TB, id string) {
	xenOK(t, exec.Command("xl", "sysrq", strconv.Itoa(int(x.handle(t, id).ID)), "c").Run())
	xenEventually(t, "the crash", func() bool { return x.handle(t, id).ID < 0 })
}

func (x *xenHost) tamper(t testing.TB, id string) {
	text, err := x.client.DomainGetXMLDesc(x.handle(t, id), golibvirt.DomainXMLInactive)
	xenOK(t, err)
	_, err = x.client.DomainDefineXML(strings.ReplaceAll(text, ">262144</", ">98304</"))
	xenOK(t, err)
}

// xenGuest is a guest that ends with its test.
type xenGuest struct {
	t       *testing.T
	h       *libvirt.Hypervisor
	spec    plugins.DomainSpec
	console io.ReadWriteCloser
}

func (x *xenHost) guest(t *testing.T, spec plugins.DomainSpec) *xenGuest {
	g := &xenGuest{t: t, h: x.open(t), spec: spec}
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		_, err := g.h.Stop(ctx, spec.ID, 0)
		xenOK(t, errors.Join(err, g.h.Remove(ctx, spec.ID)))
	})
	return g
}

func (g *xenGuest) boot() {
	xenOK(g.t, g.h.Start(g.t.Context(), g.spec))
	g.openConsole()
	g.await("GUEST-READY")
}

func (g *xenGuest) openConsole() {
	console, err := g.h.Console(g.t.Context(), g.spec.ID, true)
	xenOK(g.t, err)
	g.t.Cleanup(func() { _ = console.Close() })
	g.console = console
}

func (g *xenGuest) await(text string) {
	g.t.Helper()
	timer := time.AfterFunc(xenPatience, func() { _ = g.console.Close() })
	defer timer.Stop()
	var seen strings.Builder
	for !strings.HasSuffix(seen.String(), text) {
		if _, err := io.CopyN(&seen, g.console, 1); err != nil {
			g.t.Fatalf("the console ended before %q: %v\n%s", text, err, seen.String())
		}
	}
	g.t.Logf("%s console: %q", time.Now().Format(time.TimeOnly), seen.String())
}

func (g *xenGuest) run(line, answer string) {
	g.t.Helper()
	_, err := fmt.Fprintln(g.console, line)
	xenOK(g.t, err)
	g.await(answer)
}

func (g *xenGuest) domain() plugins.Domain {
	g.t.Helper()
	all, err := g.h.Domains(g.t.Context())
	if err != nil || len(all) != 1 {
		g.t.Fatalf("got domains %+v and %v, want one", all, err)
	}
	return all[0]
}
