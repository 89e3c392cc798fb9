package uefivars

import (
	"bytes"
	"os"
	"testing"
)

func TestASmallTemplateBecomesTheLargeOne(t *testing.T) {
	read := func(name string) []byte {
		file, err := os.ReadFile("/usr/share/OVMF/" + name)
		if err != nil {
			t.Skip("this test requires the package ovmf of Debian 12")
		}
		return file
	}
	large := read("OVMF_VARS_4M.fd")
	for _, file := range [][]byte{large, read("OVMF_VARS.fd")} {
		got, err := Convert4M(append(bytes.Clone(file), make([]byte, 1<<20)...))
		if err != nil || !bytes.Equal(got, large) {
			t.Errorf("the template of %d bytes gives another file: %v", len(file), err)
		}
		if _, err := Convert4M(file[:len(file)-1]); err == nil {
			t.Errorf("a truncated template of %d bytes is accepted", len(file))
		}
	}
	if got, err := Convert4M(read("OVMF_VARS.ms.fd")); len(PlatformKey(got)) == 0 {
		t.Errorf("the platform key is lost: %v", err)
	}
}
