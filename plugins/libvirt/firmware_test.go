package libvirt_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

var variablesElement = regexp.MustCompile(`<nvram.*</nvram>`)

// A guest that arrives goes on with the UEFI of its new node, and with that build alone
// which it runs with. Its old node cannot name another file for it.
func TestGuestsArriveWithTheFirmwareOfTheirNode(t *testing.T) {
	t.Parallel()
	dir, spec := t.TempDir(), fullSpec()
	for _, name := range []string{"OVMF_CODE_4M.fd", "OVMF_VARS_4M.fd"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	spec.Disks, spec.Boot = nil, nil
	sent, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	in := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Name: spec.Name, Gen: spec.Gen + 1}
	for _, test := range []struct{ loader, variables, says string }{
		{"/theirs/OVMF_CODE_4M.fd", "/state/nvram.fd", ""},
		{"/theirs/OVMF_CODE_4M.fd", "/etc/passwd", ""},
		{"/theirs/OVMF_CODE.fd", "/state/nvram.fd", "does not have OVMF_CODE.fd"},
		{"/etc/shadow", "/state/nvram.fd", "does not have shadow"},
	} {
		is := variablesElement.ReplaceAllString(strings.Replace(sent, "/fw/code", test.loader, 1), "<nvram template=\"/theirs/vars\">"+test.variables+"</nvram>")
		out, err := libvirt.Rewrite(in, "/state", dir, is)
		if test.says != "" {
			if err == nil || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%s: %v, want %q", test.loader, err, test.says)
			}
			continue
		}
		want := `<nvram template="` + dir + `/OVMF_VARS_4M.fd">/here/` + spec.ID + `/nvram.fd</nvram>`
		if err != nil || !strings.Contains(out, ">"+dir+"/OVMF_CODE_4M.fd</loader>") || !strings.Contains(out, want) {
			t.Errorf("%s, %s: %v, want %s in %s", test.loader, test.variables, err, want, out)
		}
	}
}

func TestASecureBootGuestArrivesWithSecureBootFirmware(t *testing.T) {
	t.Parallel()
	dir, spec := t.TempDir(), fullSpec()
	spec.Disks, spec.Boot, spec.SecureBoot, spec.Windows, spec.Machine = nil, nil, true, true, ""
	for _, name := range []string{"OVMF_CODE_4M.ms.fd", "OVMF_VARS_4M.ms.fd"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	sent, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	in := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Name: spec.Name, Gen: spec.Gen + 1}
	out, err := libvirt.Rewrite(in, "/state", dir, strings.Replace(sent, "/fw/code", "/theirs/OVMF_CODE_4M.ms.fd", 1))
	for _, want := range []string{dir + "/OVMF_CODE_4M.ms.fd", dir + "/OVMF_VARS_4M.ms.fd", `secure="yes"`, `<smm state="on"`, "localtime"} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("%v, want %s in %s", err, want, out)
		}
	}
}
