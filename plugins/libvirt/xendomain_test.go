package libvirt

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func xenTestSpec(mode string, disks ...plugins.DiskSpec) plugins.DomainSpec {
	for i := range disks {
		disks[i].Source = plugins.Source{Path: "/pool/" + disks[i].Name, Format: api.FormatRaw}
	}
	return plugins.DomainSpec{
		ID: "00000000-0000-4000-8000-000000000001", Name: "default.web", ClusterID: "cluster", CPUs: 1, MemoryBytes: api.GiB,
		Hypervisor: api.HypervisorXen, XenMode: mode, Disks: disks, Seed: &api.CloudInit{}, Graphics: api.GraphicsVNC,
		CDROMs: []plugins.CDROMSpec{{Name: "cd"}},
	}
}

func xenTestDomain(spec plugins.DomainSpec) *domainXML {
	return buildDomain(spec, machine{virtType: AccelXen, arch: "x86_64", dir: "/source/vm"})
}

func TestXenEmulatesTheDrivesThatNeedIt(t *testing.T) {
	type disk = plugins.DiskSpec
	for want, spec := range map[string]plugins.DomainSpec{
		"xvda=b xvdb=a xvdzz=seed hdd=":      xenTestSpec("", disk{Name: "a"}, disk{Name: "b", BootOrder: 1}),
		"xvda=a xvde=b xvdzz=seed hdd=":      xenTestSpec("", disk{Name: "a"}, disk{Name: "b", ReadOnly: true}),
		"xvda=a xvde=b xvdb=c hdc= hdd=seed": xenTestSpec("", disk{Name: "a", Bus: "sata"}, disk{Name: "b"}, disk{Name: "c", Bus: "ide"}),
		"xvda=a xvdb=b xvdzz=seed":           xenTestSpec(api.XenPV, disk{Name: "a", Bus: "sata"}, disk{Name: "b", ReadOnly: true}),
	} {
		var drives []string
		for _, x := range xenTestDomain(spec).Devices.Disks {
			drives = append(drives, x.Target.Dev+"="+strings.NewReplacer("/pool/", "", "/source/vm/seed.iso", "seed").Replace(x.path()))
		}
		if got, err := strings.Join(drives, " "), checkXenSpec(spec); got != want || err != nil {
			t.Errorf("got %q and %v, want %q", got, err, want)
		}
	}
}

func TestXenRefusesSpecsThatItCannotRun(t *testing.T) {
	h := &Hypervisor{config: Config{Accel: AccelXen}}
	for name, spoil := range map[string]func(*plugins.DomainSpec){
		"KVM":                 func(s *plugins.DomainSpec) { s.Hypervisor = "" },
		"unknown mode":        func(s *plugins.DomainSpec) { s.XenMode = "other" },
		"lease":               func(s *plugins.DomainSpec) { s.Guarded = true },
		"TPM":                 func(s *plugins.DomainSpec) { s.TPM = true },
		"five IDE drives":     func(s *plugins.DomainSpec) { s.CDROMs = slices.Repeat(s.CDROMs, 4) },
		"read-only boot disk": func(s *plugins.DomainSpec) { s.Disks[0].ReadOnly = true },
		"Ceph":                func(s *plugins.DomainSpec) { s.Disks[0].Source.Kind = plugins.SourceRBD },
		"comma":               func(s *plugins.DomainSpec) { s.Disks[0].Source.Path = "/a,b" },
	} {
		spec := xenTestSpec("", plugins.DiskSpec{Name: "root"})
		spoil(&spec)
		if err := h.checkHypervisor(spec); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v, want CodeInvalid", name, err)
		}
	}
	if err := new(Hypervisor).checkHypervisor(xenTestSpec("")); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("a Xen guest on KVM: got %v, want CodeInvalid", err)
	}
}

func TestXenDefinitionsMigrateWithoutPathsOfTheSource(t *testing.T) {
	for name, mode := range xenModes {
		spec := xenTestSpec(name, plugins.DiskSpec{Name: "root"})
		text, err := xenTestDomain(spec).encode()
		if err != nil {
			t.Fatal(err)
		}
		in := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Files: map[string]plugins.Source{"/pool/root": {Path: "/mnt/root"}}}
		text, err = here{in: in, theirDir: "/source/vm", dir: "/target/vm", virtType: AccelXen}.rewrite(text)
		if err != nil || strings.Contains(text, "/source/") || strings.Contains(text, "unix:/target/vm/vnc.sock") != mode.hvm() {
			t.Fatalf("%s: got %v and %s", name, err, text)
		}
		d, err := decodeDomain(text)
		if err != nil || d.OS.Kernel != mode.grub || d.XenArguments == nil || len(d.drift(d.markOf(spec.ClusterID), "")) > 0 {
			t.Errorf("%s: got %v and %s", name, err, text)
		}
	}
}

func TestXenOpensAnEmulatedQCOW2FileOnceAlsoAfterAMigration(t *testing.T) {
	for name, mode := range xenModes {
		spec := xenTestSpec(name, plugins.DiskSpec{Name: "raw"}, plugins.DiskSpec{Name: "data"})
		spec.Disks[1].Source.Format = api.FormatQCOW2
		source, err := xenTestDomain(spec).encode()
		if err != nil {
			t.Fatal(err)
		}
		files := map[string]plugins.Source{"/pool/raw": {Path: "/mnt/raw"}, "/pool/data": {Path: "/mnt/a,b"}}
		in := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Files: files}
		target, err := here{in: in, theirDir: "/source/vm", dir: "/target/vm", virtType: AccelXen}.rewrite(source)
		if err != nil {
			t.Fatal(err)
		}
		for path, text := range map[string]string{"/pool/data": source, "/mnt/a,,b": target} {
			for _, part := range []string{"<backenddomain", `"-drive"`, "if=ide,index=1,", ",file=" + path, "vdev=xvdb,"} {
				if n := strings.Count(text, part); n > 1 || (n == 1) != mode.hvm() {
					t.Errorf("%s: %s occurs %d times in %s", name, part, n, text)
				}
			}
		}
	}
}

func TestXenDomainsAreReadForAdoption(t *testing.T) {
	const text = `<domain type="xen"><name>old</name><memory>262144</memory><vcpu current="1">2</vcpu>
		<os><type machine="xenfv">hvm</type><loader type="rom">/usr/lib/xen/boot/hvmloader</loader></os><devices>
		<disk type="file" device="disk"><driver type="raw"/><source file="/a"/><target dev="hda" bus="ide"/></disk>
		<controller type="xenbus"/><interface type="bridge"><source bridge="br0"/><script path="vif-bridge"/></interface></devices></domain>`
	g, err := readForeign(text, "x86_64", AccelXen)
	if err != nil || len(g.Refusals) > 0 || g.VM.Hypervisor != api.HypervisorXen || g.VM.Firmware != "" || g.VM.CheckHypervisor() != nil {
		t.Errorf("got %+v and %v", g, err)
	}
	pv := strings.NewReplacer(`"xenfv">hvm`, `"xenpv">xen`, "</devices>", `<graphics type="vnc"/></devices>`)
	g, err = readForeign(pv.Replace(text), "x86_64", AccelXen)
	if err != nil || g.VM.Graphics != api.GraphicsNone || g.VM.CheckHypervisor() != nil {
		t.Errorf("got %+v and %v, want a PV guest without its display", g, err)
	}
	g, err = readForeign(strings.NewReplacer("hda", "xvda2", "vif-bridge", "vif-route").Replace(text), "x86_64", AccelXen)
	if err != nil || len(g.Refusals) != 2 {
		t.Errorf("got %v and %v, want the partition and the script refused", g.Refusals, err)
	}
}

func TestXenStreamWithholdsItsEnd(t *testing.T) {
	s := &departure{out: plugins.Departure{Tell: func(plugins.Progress) {}}}
	var sent bytes.Buffer
	tail, err := s.copyAllButTail(t.Context(), &sent, iotest.OneByteReader(strings.NewReader("memory12345678")), 1)
	if err != nil || sent.String() != "memory" || string(tail) != "12345678" {
		t.Errorf("sent %q and withheld %q: %v", &sent, tail, err)
	}
}

func TestXenCPUTimeSurvivesAReboot(t *testing.T) {
	var m xenCPUMeter
	busy, total := m.add(time.Unix(100, 0), 2, map[int32]time.Duration{0: time.Second, 1: time.Hour})
	laterBusy, laterTotal := m.add(time.Unix(110, 0), 2, map[int32]time.Duration{0: 2 * time.Second, 2: 3 * time.Second})
	if laterBusy-busy != 4*time.Second || laterTotal-total != 20*time.Second {
		t.Errorf("got %v of %v, want 4s of 20s", laterBusy-busy, laterTotal-total)
	}
}

func TestXenAgentSkipsStaleResponsesAndBoundsNewOnes(t *testing.T) {
	const responses = "{\"return\":9}\n\xff{\"return\":6}\n{\"ret\xff{\"return\":7}\n{\"return\":2}\n"
	a := xenAgent{newQMPSession(strings.NewReader(responses+strings.Repeat(" ", monitorMax)), io.Discard)}
	if err := a.synchronize(7); err != nil {
		t.Fatal(err)
	}
	if n, err := a.freeze(); n != 2 || err != nil {
		t.Errorf("got %d and %v, want 2", n, err)
	}
	if _, err := a.thaw(); !errors.Is(err, errQMPTooLarge) {
		t.Errorf("an endless response: got %v", err)
	}
}

func FuzzXenAgent(f *testing.F) {
	f.Add(`{"return":{"host-name":"a\u001b"}}` + "\n" + `{"error":{}}` + "\n" + `{"return":[{"total-bytes":18446744073709551615}]}` + "\n")
	f.Add(`{"return":[{"name":"eth0","ip-addresses":[{"ip-address":"192.0.2.1"}]}]}` + "\n")
	f.Fuzz(func(t *testing.T, responses string) {
		agent := func() xenAgent { return xenAgent{newQMPSession(strings.NewReader(responses), io.Discard)} }
		_ = agent().synchronize(1)
		info, _ := agent().info()
		interfaces, _ := agent().interfaces()
		if strings.Contains(info.Hostname, "\x1b") || len(info.Filesystems) > api.GuestFilesystemsMax ||
			len(usable(interfaces)) > api.AddressesMax {
			t.Errorf("got %+v and %+v", info, interfaces)
		}
	})
}

func FuzzXenDomainList(f *testing.F) {
	f.Add("Name ID Mem VCPUs State Time(s)\nweb 3 256 1 ---ss- 4.5\n")
	f.Fuzz(func(t *testing.T, listing string) {
		if unstartedDomain(listing, "uuid") != "" && !strings.Contains(listing, "uuid") {
			t.Error("found another guest's domain")
		}
		if code := shutdownCode(listing); len(code) != 2 || strings.HasSuffix(listing, " ---ss- 4.5\n") && code != "ss" {
			t.Errorf("got %q", code)
		}
	})
}
