package libvirt

import (
	"encoding/xml"
	"fmt"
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

// buildSettingsISO renders the content of seedFile: the OVF environment if there are properties, or else the cloud-init seed.
func buildSettingsISO(properties []api.OVFProperty, seed *api.CloudInit, instanceID, vm string) ([]byte, error) {
	if len(properties) == 0 {
		return buildSeed(seed, instanceID, vm)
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

// addOVFEnvironment adds the first CD-ROM drive. Appliances for other hypervisors may have no virtio drivers.
func (d *domainXML) addOVFEnvironment(spec plugins.DomainSpec, m machine) {
	if len(spec.OVFProperties) == 0 {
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
