package libvirt

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// The ISO transport of an OVF environment (DMTF DSP0243, clause 11).
const (
	ovfVolume    = "OVF ENV"
	ovfDocument  = "ovf-env.xml"
	ovfNamespace = "http://schemas.dmtf.org/ovf/environment/1"
)

// ovfEnvironmentXML has the prefix oe, because appliances search the text for it.
type ovfEnvironmentXML struct {
	XMLName    xml.Name         `xml:"Environment"`
	Namespace  string           `xml:"xmlns,attr"`
	Prefix     string           `xml:"xmlns:oe,attr"`
	ID         string           `xml:"oe:id,attr"`
	Platform   string           `xml:"PlatformSection>Kind"`
	Properties []ovfPropertyXML `xml:"PropertySection>Property"`
}

type ovfPropertyXML struct {
	Key   string `xml:"oe:key,attr"`
	Value string `xml:"oe:value,attr"`
}

// writeSeed empties a former seed, which may hold passwords. It does not delete it, because a snapshot's guest may have the drive.
func writeSeed(spec plugins.DomainSpec, m machine) error {
	if err := writeIgnition(spec.Seed, m.dir, false); err != nil {
		return err
	}
	file := filepath.Join(m.dir, seedFile)
	_, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) && spec.Seed == nil && len(spec.OVFProperties) == 0 {
		return nil
	}
	seed, err := buildSettingsISO(spec)
	if err != nil {
		return err
	}
	return writeFile(file, seed)
}

// buildSettingsISO renders the content of seedFile: the OVF environment if there are properties, or else the cloud-init seed,
// which is empty if the spec has none.
func buildSettingsISO(spec plugins.DomainSpec) ([]byte, error) {
	properties := spec.OVFProperties
	seed := cmp.Or(spec.Seed, &api.CloudInit{})
	switch {
	case len(properties) > 0:
	case spec.Windows:
		return buildWindowsSeed(seed, spec.SeedID, spec.Name)
	default:
		return buildSeed(seed, spec.SeedID, spec.Name, spec.MemoryHotplug || spec.MostCPUs() > spec.CPUs)
	}
	environment := ovfEnvironmentXML{Namespace: ovfNamespace, Prefix: ovfNamespace, Platform: "debvisor"}
	for _, p := range properties {
		environment.Properties = append(environment.Properties, ovfPropertyXML{Key: p.Key, Value: p.Value})
	}
	raw, err := xml.MarshalIndent(environment, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode the OVF environment: %w", err)
	}
	text := xml.Header + strings.ReplaceAll(string(raw), "></Property>", "/>") + "\n"
	return buildISO(ovfVolume, []seedDocument{{ovfDocument, []byte(text)}})
}

// addEmulatedSeed adds the first CD-ROM drive. Windows, and appliances for other hypervisors, may have no virtio drivers.
func (d *domainXML) addEmulatedSeed(spec plugins.DomainSpec, m machine) {
	if len(spec.OVFProperties) == 0 && (spec.Seed == nil || !spec.Windows) {
		return
	}
	x := diskXML{Type: "file", Device: "cdrom", Driver: &diskDriverXML{Name: "qemu", Type: api.FormatRaw},
		Source: &diskSourceXML{File: filepath.Join(m.dir, seedFile)}, ReadOnly: &struct{}{}}
	bus := "sata"
	if spec.Machine == api.MachineI440FX && d.drives.ide+len(spec.CDROMs) < api.IDEDevicesMax {
		bus = api.BusIDE
	}
	d.drives.place(&x, bus)
	x.Target.Dev = seedDev
	d.Devices.Disks = append(d.Devices.Disks, x)
}
