package libvirt

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"time"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/cpumodel"
	"github.com/debvisor/debvisor/plugins"
)

// acceleration is how guests are executed here and by which program.
type acceleration struct {
	name     string // kvm, tcg, xen, or none with a refusal
	virtType string // libvirt's word: kvm, qemu or xen
	emulator string
	arch     string
	reason   string   // why it is not kvm
	pvOnly   bool     // Xen without hardware virtualization
	tpm      bool     // libvirt can emulate one
	models   []string // of CPUs that guests can be given
	features []string // of optionalFeatures and intelFeatures that guests can be given
	cpu      string   // model that the machine's own CPU is to guests
	vendor   string   // of that CPU; empty: it is emulated

	refusal error     // why no guest may start: KVM is required and does not work
	until   time.Time // when to check again; zero: never
}

// holds reports whether what was found out is still believed.
func (a *acceleration) holds(now time.Time) bool {
	return a != nil && (a.until.IsZero() || now.Before(a.until))
}

// Probe implements plugins.Hypervisor.
func (h *Hypervisor) Probe(ctx context.Context) (plugins.Probe, error) {
	c, err := h.connect(ctx)
	if err != nil {
		return plugins.Probe{}, err
	}
	h.closeGuestDirs(ctx, c)
	accel, err := h.reportedAcceleration(ctx, c)
	if err != nil {
		return plugins.Probe{}, err
	}
	var library, qemu, memoryKiB uint64
	var cpus int32
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		if library, err = l.ConnectGetLibVersion(); err != nil {
			return err
		}
		if qemu, err = l.ConnectGetVersion(); err != nil {
			return err
		}
		_, memoryKiB, cpus, _, _, _, _, _, err = l.NodeGetInfo()
		return err
	})
	if err != nil {
		return plugins.Probe{}, err
	}
	_, noUEFI := findFirmware(h.config.FirmwareDir, "")
	_, noSecureBoot := firmwareFor(h.config.FirmwareDir, true)
	product := "QEMU"
	if h.isXen() {
		product = "Xen"
	}
	p := plugins.Probe{
		Info: api.HypervisorInfo{
			Driver: "libvirt", Version: fmt.Sprintf("libvirt %s, %s %s", version(library), product, version(qemu)),
			Acceleration: accel.name, Healthy: accel.refusal == nil, Reason: accel.reason, Architecture: accel.arch, CPUModel: accel.cpu,
			TPM: accel.tpm, UEFI: noUEFI == nil, SecureBoot: noSecureBoot == nil, PVOnly: accel.pvOnly, CPUVendor: accel.vendor,
		},
		Capacity:  api.Capacity{CPUs: int(cpus), MemoryBytes: int64(memoryKiB) * api.KiB},
		CPUModels: accel.models, CPUFeatures: accel.features,
	}
	if h.isXen() {
		return h.probeXen(ctx, c, p)
	}
	return h.probeMigration(ctx, c, p)
}

// version writes libvirt's number, 1000000*major + 1000*minor + release.
func version(n uint64) string {
	return fmt.Sprintf("%d.%d.%d", n/1_000_000, n/1000%1000, n%1000)
}

// HasVirtualization looks for vmx (Intel) or svm (AMD) among the flags that
// /proc/cpuinfo, whose text it takes, shows of any CPU.
func HasVirtualization(cpuinfo []byte) bool {
	for line := range bytes.Lines(cpuinfo) {
		if !bytes.HasPrefix(line, []byte("flags")) {
			continue
		}
		for _, flag := range bytes.Fields(line) {
			if string(flag) == "vmx" || string(flag) == "svm" {
				return true
			}
		}
	}
	return false
}

func domainCapabilities(ctx context.Context, c *conn, virtType string) (*acceleration, error) {
	var text string
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		text, err = l.ConnectGetDomainCapabilities(nil, libvirt.OptString{"x86_64"}, libvirt.OptString{"q35"}, libvirt.OptString{virtType}, 0)
		return err
	})
	if err != nil {
		return nil, err
	}
	var caps struct {
		Path   string `xml:"path"`
		Domain string `xml:"domain"`
		Arch   string `xml:"arch"`
		TPM    struct {
			Supported string `xml:"supported,attr"`
			Enums     []struct {
				Name   string   `xml:"name,attr"`
				Values []string `xml:"value"`
			} `xml:"enum"`
		} `xml:"devices>tpm"`
		Modes []struct {
			Name   string `xml:"name,attr"`
			Vendor string `xml:"vendor"`
			Models []struct {
				Usable string `xml:"usable,attr"`
				Name   string `xml:",chardata"`
			} `xml:"model"`
			Blockers []blockersXML `xml:"blockers"`
		} `xml:"cpu>mode"`
	}
	if err := xml.Unmarshal([]byte(text), &caps); err != nil {
		return nil, fmt.Errorf("read libvirt's capabilities: %w", err)
	}
	if caps.Domain != virtType || caps.Path == "" {
		return nil, fmt.Errorf("libvirt returned %q for domain type %s", caps.Domain, virtType)
	}
	a := &acceleration{virtType: virtType, emulator: caps.Path, arch: caps.Arch}
	for _, e := range caps.TPM.Enums {
		a.tpm = a.tpm || caps.TPM.Supported == "yes" && e.Name == "backendModel" && slices.Contains(e.Values, "emulator")
	}
	for _, mode := range caps.Modes {
		if mode.Name == hostModel && virtType == AccelKVM {
			a.vendor = mode.Vendor
		}
		for _, m := range mode.Models {
			if m.Usable == "yes" && api.CheckCPUModel("model", m.Name) == nil {
				a.models = append(a.models, m.Name)
			}
			if mode.Name == hostModel {
				a.cpu = m.Name
			}
		}
		a.addNoTSXModels(mode.Blockers)
	}
	a.addLevels(ctx, c)
	a.addFeatures(ctx, c)
	if !c.alive() {
		return nil, lost(nil) // the lists may be incomplete
	}
	return a, nil
}

// blockersXML lists the features of a model that this machine lacks. Debian 12's libvirt does not report them.
type blockersXML struct {
	Model    string          `xml:"model,attr"`
	Features []cpuFeatureXML `xml:"feature"`
}

func (b blockersXML) onlyTSX() bool {
	other := func(f cpuFeatureXML) bool { return !slices.Contains(tsxFeatures(), f.Name) }
	return len(b.Features) > 0 && !slices.ContainsFunc(b.Features, other)
}

// addNoTSXModels offers the variants of the models that are usable, or lack only TSX.
func (a *acceleration) addNoTSXModels(blockers []blockersXML) {
	for variant, base := range noTSXModels {
		lacksOnlyTSX := slices.ContainsFunc(blockers, func(b blockersXML) bool { return b.Model == base && b.onlyTSX() })
		if lacksOnlyTSX || slices.Contains(a.models, base) {
			a.models = append(a.models, variant)
		}
	}
}

// addLevels asks libvirt which levels of x86-64 guests can be given here. One
// that it cannot tell about is not offered.
func (a *acceleration) addLevels(ctx context.Context, c *conn) {
	for _, level := range api.CPULevels() {
		if !a.gives(ctx, c, levelCPU(level)) {
			break
		}
		a.models = append(a.models, level)
	}
	slices.Sort(a.models)
	a.models = slices.Compact(a.models[:min(len(a.models), api.CPUModelsMax)])
}

// addFeatures asks libvirt which of the optional features guests can be given here.
func (a *acceleration) addFeatures(ctx context.Context, c *conn) {
	features := optionalFeatures()
	if a.vendor == cpumodel.Intel {
		features = append(features, intelFeatures()...)
	}
	slices.Sort(features)
	for _, feature := range features {
		cpu := levelCPU(api.CPULevel1)
		cpu.require([]string{feature})
		if a.gives(ctx, c, cpu) {
			a.features = append(a.features, feature)
		}
	}
}

// gives reports whether libvirt confirms that guests can have this CPU.
func (a *acceleration) gives(ctx context.Context, c *conn, cpu *cpuXML) bool {
	text, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"cpu"`
		cpuXML
	}{cpuXML: *cpu})
	if err != nil {
		return false
	}
	var compared int32
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		compared, err = l.ConnectCompareHypervisorCPU(libvirt.OptString{a.emulator}, libvirt.OptString{a.arch}, libvirt.OptString{"q35"},
			libvirt.OptString{a.virtType}, string(text), 0)
		return err
	})
	return err == nil && libvirt.CPUCompareResult(compared) > libvirt.CPUCompareIncompatible
}
