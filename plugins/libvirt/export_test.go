package libvirt

import (
	"io"
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Render makes the definition of a checked spec on an imagined machine.
func Render(spec plugins.DomainSpec, virtType string) (string, error) {
	if err := checkSpec(spec, spec.ClusterID); err != nil {
		return "", err
	}
	m := machine{virtType: virtType, emulator: "/usr/bin/qemu-system-x86_64", arch: "x86_64", dir: "/state/" + spec.ID, started: time.Unix(1, 0),
		unplugs: virtType == "kvm", ioThreads: true}
	if spec.Firmware == "uefi" {
		m.firmware = &firmware{code: "/fw/code", vars: "/fw/vars"}
	}
	return buildDomain(spec, m).encode()
}

// Wanted reads back what the definition's mark says was asked for.
func Wanted(text, clusterID string) (gen, revision uint64, drift []string, ours bool) {
	d, err := decodeDomain(text)
	if err != nil || d.markOf(clusterID) == nil {
		return 0, 0, nil, false
	}
	m := d.markOf(clusterID)
	return m.Gen, m.Revision, d.drift(m, ""), true
}

// UnplugAll lets guests in software emulation give CPUs back.
func (h *Hypervisor) UnplugAll() { h.unplugsAll = true }

// SetAlwaysLive lets emulated guests run while their memory is copied, with any version of QEMU.
func (h *Hypervisor) SetAlwaysLive(live bool) { h.alwaysLive = live }

// DoubtKVM makes the adapter believe that KVM did not work for a reason that may
// have passed by now.
func (h *Hypervisor) DoubtKVM(reason string, until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	doubted := *h.accel
	doubted.reason, doubted.until = reason, until
	h.accel = &doubted
}

// Seed builds the seed's image.
func Seed(c *api.CloudInit, instanceID, vm string) ([]byte, error) {
	return buildSeed(c, instanceID, vm, false)
}

// WindowsSeed builds the seed's image for Cloudbase-Init.
func WindowsSeed(c *api.CloudInit) ([]byte, error) {
	return buildSettingsISO(plugins.DomainSpec{Name: "default.win", SeedID: "id", Windows: true, Seed: c})
}

// TrimLog cuts a console log.
func TrimLog(path string) error { return trimLog(path) }

// ConsoleLogMax and ConsoleLogKeep bound a console log, in bytes.
const (
	ConsoleLogMax  = consoleLogMax
	ConsoleLogKeep = consoleLogKeep
)

// Usable keeps the addresses that a guest may show, all of one interface.
func Usable(addresses ...string) []string {
	i := libvirt.DomainInterface{Name: "eth0"}
	for _, a := range addresses {
		i.Addrs = append(i.Addrs, libvirt.DomainIPAddr{Addr: a})
	}
	return usable([]libvirt.DomainInterface{i})
}

// ForOneStream is what the library reads of a connection with a stream.
var ForOneStream = forOneStream

// ToPNG converts a picture of the daemon.
func ToPNG(raw []byte) ([]byte, error) { return toPNG(raw) }

// Remember makes a domain one of ours, as a listing does.
func Remember(h *Hypervisor, id string) { h.remember(id) }

// ReadMachine reads the counters of a machine whose files are below root.
func ReadMachine(root string) (plugins.NodeCounters, error) { return readMachine(root) }

// ReopenPause is for how long a console waits for one that broke.
const ReopenPause = reopenPause

// CutConsole ends the stream of a guest's console as the daemon may, and
// returns when it has ended.
func (h *Hypervisor) CutConsole(id string) {
	h.mu.Lock()
	l := h.lines[id]
	h.mu.Unlock()
	if l != nil {
		l.port.close()
		<-l.done
	}
}

// Remarked is the mark of a definition as it replaces that of the executing
// guest, once an edit waits for its next start.
func Remarked(text, clusterID, waits string) (string, error) {
	d, err := decodeDomain(text)
	if err != nil {
		return "", err
	}
	m := *d.markOf(clusterID)
	m.Pending = append(m.Pending, pendingEdit{Text: waits})
	return m.element()
}

// Told is what is kept of what a guest's agent says, as libvirt passes it on.
func Told(said map[string]any) api.GuestInfo {
	var params []libvirt.TypedParam
	for field, value := range said {
		params = append(params, libvirt.TypedParam{Field: field, Value: libvirt.TypedParamValue{I: value}})
	}
	return guestInfo(params)
}

// Rewrite makes a definition of another machine one of this machine, which has its UEFI
// in firmwareDir.
func Rewrite(in plugins.Arrival, theirDir, firmwareDir, text string) (string, error) {
	return here{in: in, theirDir: theirDir, dir: "/here/" + in.ID, emulator: "/usr/bin/qemu", virtType: "qemu", firmwareDir: firmwareDir}.rewrite(text)
}

// Sources lists the files that the disks, the kernel and the RAM disk of a
// definition come from.
func Sources(t testing.TB, text string) []string {
	t.Helper()
	d, err := parseElement(text)
	if err != nil {
		t.Fatalf("what was made is not XML: %v: %s", err, text)
	}
	var out []string
	for _, use := range filesOf(d, "/nothing") {
		out = append(out, use.Path)
	}
	return out
}

// DiskSnapshots reaches the snapshots within files that no guest has open.
func DiskSnapshots() plugins.DiskSnapshots { return images{} }

// LogTimesMax bounds the notes about a log.
const LogTimesMax = logTimesMax

// StampLog notes how long a console log is.
func StampLog(path string, now time.Time) error { return stampLog(path, now) }

// Confined is why AppArmor of a machine whose files are below root would keep QEMU
// from making a monitor in dir.
func Confined(root, dir string) string { return confined(root, dir) }

// ReadHostState reads what another machine sends of a guest that is off.
var ReadHostState = readHostState

// Replay reads a console log as a viewer that asked for past output does.
func Replay(path string) (io.Reader, func(), error) {
	t, err := openTail(path, true)
	return tailReader{t}, t.close, err
}

type tailReader struct{ *tail }

func (t tailReader) Read(p []byte) (int, error) { return t.read(p) }

// AgentBusy reports whether a call to the guest's agent would have to wait for another one.
func (h *Hypervisor) AgentBusy(id string) bool {
	release := h.agentLocks.try(id)
	if release != nil {
		release()
	}
	return release == nil
}

// BroughtHome adapts the definition in a snapshot to this node.
var BroughtHome = broughtHome

// ChownChain sets the owner of a shared disk and its backing files.
var ChownChain = chownChain

// TPMDir is where libvirt keeps the state of TPMs.
func (h *Hypervisor) TPMDir() (string, error) { return h.tpmDir() }

// JoinStreams copies between two connections until one of them or the context ends.
var JoinStreams = join

// LayoutOf reads the addresses in a definition.
func LayoutOf(t testing.TB, text string) api.DeviceLayout {
	d, err := decodeDomain(text)
	if err != nil {
		t.Fatal(err)
	}
	return d.layout()
}

// OpenTuned is the definition with which this node would open a guest's disks.
func (h *Hypervisor) OpenTuned(t testing.TB, text string, sources ...plugins.Source) (opened string) {
	c, err := h.connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	err = h.openTuned(t.Context(), c, text, sources, func(text string) error {
		opened = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return opened
}

// KVMOffers lists the CPU models and features that the daemon has with KVM.
func (h *Hypervisor) KVMOffers(t testing.TB) plugins.Probe {
	c, err := h.connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a, err := domainCapabilities(t.Context(), c, AccelKVM)
	if err != nil {
		t.Fatal(err)
	}
	return plugins.Probe{CPUModels: a.models, CPUFeatures: a.features}
}
