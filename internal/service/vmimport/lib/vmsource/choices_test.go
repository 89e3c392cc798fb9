package vmsource_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

func TestASourceListsItsChoicesEvenIfItIsRefused(t *testing.T) {
	t.Parallel()
	const conf = "name: shop\nmemory: 256\n"
	const appliance = `<Envelope><VirtualSystem id="web"><ProductSection>
		<Property key="admin" password="true" userConfigurable="true" value="canary"/>
		<Property key="host" userConfigurable="true" qualifiers="MinLen(1)"/>
		<Property key="mode" userConfigurable="true" value="a"/>
		<Property key="fixed" value="b"/></ProductSection></VirtualSystem></Envelope>`
	for name, c := range map[string]struct {
		file, text string
		want       vmsource.Choices
	}{
		"several VMs":    {"a.ovf", sample(t, "appliances.ovf"), vmsource.Choices{VMs: []string{"db", "web"}}},
		"a missing disk": {"1.conf", conf + "virtio0: local:vm-1-disk-0\n", vmsource.Choices{Disks: []string{"virtio0"}}},
		"networks": {"1.conf", conf + "net0: virtio,bridge=vmbr0,tag=20\nnet1: virtio,bridge=vmbr0,tag=20\n",
			vmsource.Choices{Networks: []string{"vmbr0.20"}}},
		"properties": {"a.ovf", appliance, vmsource.Choices{VMs: []string{"web"},
			Properties: []vmsource.PropertyChoice{{Key: "admin", Secret: true}, {Key: "host", Required: true}, {Key: "mode", Default: "a"}}}},
	} {
		var got vmsource.Choices
		_, err := vmsource.Open(t.Context(), mapFS(map[string][]byte{c.file: []byte(c.text)}), "", vmsource.Options{Choices: &got})
		c.want.Main = []string{c.file}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s (%v): %s", name, err, diff)
		}
	}
}
