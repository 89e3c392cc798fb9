package spec_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

func TestAWindowsVMPlansNoChangeAndSurvivesFormatting(t *testing.T) {
	t.Parallel()
	file := func(more, model string) string {
		return `vm "win" {
  cpus = 2
  memory = "4GiB"
  os = "windows"
  ` + more + `
  disk "root" { size = "64GiB" }
  nic {
    network = "lan"
    ` + model + "\n}\n}\n"
	}
	for text, want := range map[string]string{
		file("", ""): "uefi on sata e1000e",
		file(`secure_boot = "off"`, `model = "virtio"`): "uefi off sata virtio",
		file(`firmware = "bios"`, ""):                   "bios  sata e1000e",
	} {
		set := mustParse(t, text)
		vm := set.Objects[0].Value.(*api.VM)
		formatted, err := spec.Format(api.KindVM, vm)
		if err != nil {
			t.Fatal(err)
		}
		again := mustParse(t, string(formatted)).Objects[0].Value.(*api.VM)
		if got := strings.Join([]string{again.Firmware, again.SecureBoot, again.Disks[0].Bus, again.NICs[0].Model}, " "); got != want {
			t.Errorf("got %q, want %q from %s", got, want, formatted)
		}
		for _, d := range spec.Diff(set.Objects, against(again)) {
			if len(d.Fields) > 0 {
				t.Errorf("%s plans %+v", want, d)
			}
		}
	}
}
