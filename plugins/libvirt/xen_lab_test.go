//go:build lab

package libvirt_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func TestHypervisorContractInDom0(t *testing.T) {
	x := newXenHost(t)
	plugintest.Hypervisor(t, plugintest.Hypervisors{
		Open:  func(t testing.TB) plugins.Hypervisor { return x.open(t) },
		Spec:  func(testing.TB) plugins.DomainSpec { return x.spec(api.XenPVH) },
		Ready: "GUEST-READY", Line: "echo answer-$((6*7))", Answer: "answer-42",
		Kill: x.crash, Tamper: x.tamper, Break: func(testing.TB) { x.cut() }, Heal: x.heal, Slow: true,
	})
}

// pausedSpec is a guest that takes no time from the emulated host.
func (x *xenHost) pausedSpec(mode string) plugins.DomainSpec {
	spec := x.spec(mode)
	spec.Paused = true
	return spec
}

func TestScreensContractInDom0(t *testing.T) {
	x := newXenHost(t)
	plugintest.Screens(t, plugintest.Displays{
		Open: func(t testing.TB) (plugins.Hypervisor, plugins.Screens) {
			h := x.open(t)
			return h, h
		},
		Spec: func(testing.TB) plugins.DomainSpec { return x.pausedSpec(api.XenHVM) },
	})
}

func TestMeterContractInDom0(t *testing.T) {
	x := newXenHost(t)
	plugintest.Meter(t, plugintest.Meters{
		Open: func(t testing.TB) (plugins.Hypervisor, plugins.Meter) {
			h := x.open(t)
			return h, h
		},
		Spec: func(testing.TB) plugins.DomainSpec { return x.spec(api.XenPVH) },
	})
}

func TestGuestLifeInDom0(t *testing.T) {
	for _, mode := range []string{api.XenHVM, api.XenPVH} {
		t.Run(mode, func(t *testing.T) {
			x := newXenHost(t)
			spec := x.spec(mode)
			spec.Disks = []plugins.DiskSpec{x.disk(t, "root")}
			spec.CDROMs = []plugins.CDROMSpec{{Name: "cd"}}
			spec.Seed = &api.CloudInit{}
			spec.SeedID = "seed-42"
			spec.Graphics = api.GraphicsVNC
			spec.Video = api.VideoVirtio
			spec.MemoryMaxBytes = spec.MemoryBytes
			g := x.guest(t, spec)
			g.boot()
			g.run("mount /dev/xvda1 /disk; cat /mnt/meta-data", "seed-42")
			g.checkAgent()
			sample, err := g.h.Sample(t.Context())
			if err != nil || len(sample.Domains) != 1 || len(sample.Domains[0].Disks) != 1 || sample.Domains[0].Disks[0].ReadBytes == 0 {
				t.Errorf("got sample %+v and %v, want reads of one disk", sample, err)
			}
			if _, err := g.h.Screenshot(t.Context(), spec.ID); (err == nil) != (mode == api.XenHVM) {
				t.Errorf("screenshot: %v", err)
			}
			g.checkUpdateAndReboot(x)
			ending, err := g.h.Stop(t.Context(), spec.ID, xenPatience)
			if d := g.domain(); err != nil || ending == plugins.EndedByForce || d.Reason != "shutdown" {
				t.Errorf("got %q, %v and %+v, want a clean shutdown", ending, err, d)
			}
		})
	}
}

func (g *xenGuest) checkAgent() {
	t, ctx, id := g.t, g.t.Context(), g.spec.ID
	xenEventually(t, "the guest agent", func() bool {
		info, err := g.h.GuestInfo(ctx, id)
		t.Logf("guest info: %+v, %v", info, err)
		return err == nil && info.Kernel != "" && len(info.Filesystems) > 0
	})
	pid, err := g.h.StartGuestCommand(ctx, id, []string{"/bin/echo", "hello"}, nil)
	xenOK(t, err)
	xenEventually(t, "the command's output", func() bool {
		status, err := g.h.GuestCommandStatus(ctx, id, pid)
		xenOK(t, err)
		return string(status.Output) == "hello\n"
	})
	if _, err := g.h.StartGuestCommand(ctx, id, []string{"/missing"}, nil); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("a missing program: got %v, want CodeInvalid", err)
	}
	if n, err := g.h.FreezeGuest(ctx, id, time.Second); err != nil || n != 1 {
		t.Errorf("froze %d file systems: %v", n, err)
	}
	g.run("touch /disk/file; echo thawed-$?", "thawed-0") // by the thaw helper
}

func (g *xenGuest) checkUpdateAndReboot(x *xenHost) {
	t := g.t
	iso := filepath.Join(x.config.StateDir, "blank.iso")
	xenOK(t, os.WriteFile(iso, make([]byte, api.MiB), 0o600))
	g.spec.SpecRevision++
	g.spec.MemoryBytes -= 8 * api.MiB
	g.spec.Disks = append(g.spec.Disks, x.disk(t, "data"))
	if g.spec.XenMode == api.XenHVM {
		g.spec.CDROMs[0].Source = plugins.Source{Path: iso, Format: api.FormatRaw}
	}
	xenOK(t, g.h.Update(t.Context(), g.spec))
	before := x.handle(t, g.spec.ID).ID
	g.run("reboot", "GUEST-REBOOT")
	xenEventually(t, "a new domain", func() bool {
		now := x.handle(t, g.spec.ID).ID
		d := g.domain()
		if d.State != api.InstanceRunning || len(d.Drift) > 0 || len(d.Pending) != 1 || !strings.HasPrefix(d.Pending[0], "disks.data") {
			t.Fatalf("a rebooting guest is %+v, want running with only its new disk pending", d)
		}
		return now > before
	})
	g.await("GUEST-READY")
	g.run("echo disks: /dev/xvd? end", "disks: /dev/xvda end")
}

// The guest keeps its IDE disk, so that it can play a boot loader that writes before the PV driver does.
func TestIDEAndPVWritesShareAQCOW2FileInDom0(t *testing.T) {
	x := newXenHost(t)
	spec := x.spec(api.XenHVM)
	spec.Boot.Args += " xen_emul_unplug=unnecessary"
	spec.Disks = []plugins.DiskSpec{x.disk(t, "root")}
	g := x.guest(t, spec)
	g.boot()
	g.run("until [ -e /dev/sda ]; do sleep 1; done; echo found-$?", "found-0")
	path := spec.Disks[0].Source.Path
	checks := [][]string{{"qemu-img", "check", path}}
	for i, device := range []string{"sda", "xvda", "sda", "xvda"} {
		const write = `tr '\0' %c </dev/zero | dd of=/dev/%s bs=512 count=1 seek=%d oflag=direct conv=fsync; echo written-$?`
		offset := int64(i+1) * api.MiB
		g.run(fmt.Sprintf(write, 'a'+i, device, offset/512), "written-0")
		checks = append(checks, []string{"qemu-io", "-r", "-c", fmt.Sprintf("read -P %d %d 512", 'a'+i, offset), path})
	}
	_, err := g.h.Stop(t.Context(), spec.ID, 0)
	xenOK(t, err)
	for _, check := range checks {
		if out, err := exec.Command(check[0], check[1:]...).CombinedOutput(); err != nil {
			t.Errorf("%v: %v\n%s", check, err, out)
		}
	}
}

func TestAdoptionInDom0(t *testing.T) {
	x := newXenHost(t)
	spec := x.spec(api.XenPV)
	theirs := filepath.Join(x.config.StateDir, "theirs.raw")
	spec.Disks = []plugins.DiskSpec{{Name: "xvda", Source: plugins.Source{Path: theirs + ".volume", Format: api.FormatRaw}}}
	xenOK(t, os.WriteFile(theirs, make([]byte, api.MiB), 0o600))
	xenOK(t, os.Link(theirs, spec.Disks[0].Source.Path))
	g := x.guest(t, spec)
	domain, err := x.client.DomainCreateXML(fmt.Sprintf(`<domain type="xen"><name>old-%s</name><uuid>%s</uuid>
		<memory unit="MiB">256</memory><os><type>xen</type><kernel>%s</kernel><initrd>%s</initrd><cmdline>%s</cmdline></os><devices>
		<disk type="file"><driver name="qemu" type="raw"/><source file="%s"/><target dev="xvda"/></disk></devices></domain>`,
		spec.Name, spec.ID, spec.Boot.Kernel, spec.Boot.Initrd, spec.Boot.Args, theirs), 0)
	xenOK(t, err)
	t.Cleanup(func() { _ = x.client.DomainDestroy(domain) })
	all, err := g.h.ForeignDomains(t.Context())
	if text := fmt.Sprint(all); err != nil || !strings.Contains(text, spec.ID) || strings.Contains(text, "Domain-0") {
		t.Errorf("got unmanaged domains %s and %v", text, err)
	}
	if _, err := g.h.ForeignGuest(t.Context(), "Domain-0"); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("Domain-0: got %v, want CodeNotFound", err)
	}
	found, err := g.h.ForeignGuest(t.Context(), spec.ID)
	if err != nil || len(found.Refusals) > 0 || found.VM.XenMode != api.XenPV || found.VM.CheckHypervisor() != nil {
		t.Fatalf("got %+v and %v", found, err)
	}
	xenOK(t, g.h.Adopt(t.Context(), spec))
	xenOK(t, g.h.Update(t.Context(), spec))
	xenOK(t, os.Remove(theirs))
	g.boot()
	g.run("reboot", "GUEST-REBOOT")
	xenEventually(t, "a new domain", func() bool {
		now := x.handle(t, spec.ID).ID
		if d := g.domain(); !d.AsAdopted || d.State != api.InstanceRunning || len(d.Drift) > 0 || d.Holding {
			t.Fatalf("the adopted guest is %+v", d)
		}
		return now > domain.ID
	})
}
