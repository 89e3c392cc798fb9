package libvirt_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins/libvirt"
)

// FuzzHostState: another node names no file but those of a TPM and a UEFI.
func FuzzHostState(f *testing.F) {
	for _, name := range []string{"nvram.fd", "../nvram.fd", "tpm2/tpm2-00.permall", "tpm2/tpm2-/../../x", "nvram-../x.fd", "console.log"} {
		f.Add(name, int64(1))
	}
	f.Add("nvram.fd", int64(-1))
	f.Add("nvram.fd", int64(1)<<50)
	f.Fuzz(func(t *testing.T, name string, length int64) {
		files, _ := libvirt.ReadHostState(map[string]int64{name: length}, strings.NewReader("content"))
		for name := range files {
			if rest := strings.TrimPrefix(name, "tpm2/"); strings.Contains(rest, "/") || !strings.HasPrefix(rest, "nvram") && !strings.HasPrefix(rest, "tpm2-") {
				t.Fatalf("%q was taken", name)
			}
		}
	})
}
