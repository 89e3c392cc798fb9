package libvirt

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func TestADom0IsDetectedWithoutHidingGuests(t *testing.T) {
	const dom0, domU, refused = "001e28e0\n", "00002705\n", ""
	for name, c := range map[string]struct {
		features, configured, domainIn string
		kvmWorked                      bool
		want                           string
	}{
		"no Xen":                   {"", AccelAuto, "", false, AccelAuto},
		"a guest of Xen":           {domU, AccelAuto, "", false, AccelAuto},
		"a new dom0":               {dom0, "", "", false, AccelXen},
		"emulation by choice":      {dom0, AccelTCG, "", false, AccelTCG},
		"running QEMU guests":      {dom0, AccelAuto, runningQEMUDir, true, AccelAuto},
		"stopped QEMU guests":      {dom0, AccelAuto, definedQEMUDir, false, AccelAuto},
		"rebooted from KVM":        {dom0, AccelAuto, definedQEMUDir, true, AccelXen},
		"rebooted from Xen":        {"", AccelAuto, "etc/libvirt/libxl", true, AccelAuto},
		"Xen beside QEMU's guests": {dom0, AccelXen, runningQEMUDir, false, refused},
		"QEMU beside Xen's guests": {dom0, AccelTCG, runningXenDir, false, refused},
	} {
		root := fstest.MapFS{
			"sys/hypervisor/properties/features": {Data: []byte(c.features)},
			runningQEMUDir + "/unmanaged.xml":    {Data: []byte("<domstatus/>")},
			filepath.Join(c.domainIn, "web.xml"): {Data: []byte(`<mark xmlns="` + markName().Space + `"/>`)},
		}
		stateDir := t.TempDir()
		if c.kvmWorked {
			if err := os.WriteFile(filepath.Join(stateDir, kvmWorksFile), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got, err := ChooseAccel(root, c.configured, stateDir)
		if got != c.want || (err != nil) != (c.want == refused) {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}
