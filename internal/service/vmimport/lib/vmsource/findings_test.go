package vmsource_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// smallOVF has a blank disk and a CD-ROM with an ISO.
func smallOVF(sections, properties string) string {
	return `<Envelope>` + sections + `<VirtualSystem id="web"><ProductSection>` + properties + `</ProductSection><VirtualHardwareSection>
		<Item><InstanceID>1</InstanceID><ResourceType>4</ResourceType><VirtualQuantity>256</VirtualQuantity></Item>
		<Item><InstanceID>2</InstanceID><ResourceType>17</ResourceType><VirtualQuantity>8388608</VirtualQuantity></Item>
		<Item><InstanceID>3</InstanceID><ResourceType>15</ResourceType><HostResource>ovf:/file/iso</HostResource></Item>
		</VirtualHardwareSection></VirtualSystem></Envelope>`
}

func TestExactlyTheLostDevicesAreListedAsDropped(t *testing.T) {
	for file, c := range map[string]struct{ text, lost string }{
		"1.conf": {"scsi0: a:vm-1-x,ssd=1\nnet0: virtio,firewall=1\nide2: a:iso/b.iso,media=cdrom\nunused0: a:vm-1-y\n", "disk unused0"},
		"a.ovf":  {smallOVF(`<DiskSection><Disk diskId="spare" capacity="1"/></DiskSection>`, ""), "disk spare"},
		"a.vmx": {"memsize=256\nsata0:0.present=true\nsata0:0.deviceType=cdrom-image\nsata0:0.fileName=b.iso\n" +
			"scsi0:1.present=false\nscsi0:1.fileName=b.vmdk\nscsi1.present=false\nscsi1:0.present=true\nscsi1:0.fileName=c.vmdk\n",
			"disk scsi0-1,disk scsi1-0"},
	} {
		s, err := open(t, vmsource.Options{}, file, c.text, "vm-1-x", "\x00")
		must(t, err)
		var lost []string
		for _, f := range s.Findings {
			kind, _, _ := strings.Cut(f.Item, " ")
			if f.Outcome == vmsource.Dropped && (kind == "disk" || kind == "NIC" || kind == "CD-ROM" || kind == "ide2") {
				lost = append(lost, f.Item)
			}
		}
		if strings.Join(lost, ",") != c.lost {
			t.Errorf("%s: got %q, want %s", file, lost, c.lost)
		}
	}
}

func TestOnlyDefaultsGiveWayToTheLimitOfProperties(t *testing.T) {
	long := strings.Repeat("x", api.OVFEnvironmentMax)
	text := smallOVF("", `<Property key="terms" value="`+long+`"/><Property key="host" userConfigurable="true" value="web"/>`+
		`<Property key="user-data" value="`+long[:api.SecretValueMax+1]+`"/>`)
	s, err := open(t, vmsource.Options{}, "a.ovf", text)
	must(t, err)
	found(t, s, "dropped value of property terms", "dropped value of property user-data")
	if p := s.VM.OVFProperties; len(p) != 3 || p[0].Value != "" || p[1].Value != "web" {
		t.Errorf("got the properties %.40v", p)
	}
	_, err = open(t, vmsource.Options{Properties: map[string]string{"host": long}}, "a.ovf", text)
	refused(t, err, "--property")
}
