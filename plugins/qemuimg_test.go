package plugins_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

// FuzzAnswersOfQemuImg: a file passes only where qemu-img sees a qcow2 disk of that
// size with nothing behind it.
func FuzzAnswersOfQemuImg(f *testing.F) {
	for _, seed := range []string{`{"format":"qcow2","virtual-size":1048576,"format-specific":{"type":"qcow2","data":{"corrupt":false}}}`,
		`{"format":"qcow2","virtual-size":1048576,"backing-filename":"/etc/passwd"}`, `{"format":"qcow2","virtual-size":1048576,"full-backing-filename":"json:{}"}`,
		`{"format":"qcow2","virtual-size":1048576,"format-specific":{"data":{"data-file":"/dev/sda"}}}`, `{"required":-1}`, `{"required":327680,"fully-allocated":1074135040}`, `[]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, out []byte) {
		if m, err := plugins.ReadMeasurement(out); err == nil && m.Required < 0 {
			t.Fatalf("%q: %d bytes are needed", out, m.Required)
		}
		if plugins.SameDisk(out, 1<<20) != nil {
			return
		}
		var said map[string]any
		if err := json.Unmarshal(out, &said); err != nil {
			t.Fatalf("%q passed: %v", out, err)
		}
		folded := map[string]int{} // the decoder takes the last of those that differ in case only
		for key := range said {
			folded[strings.ToLower(key)]++
		}
		for _, key := range []string{"backing-filename", "full-backing-filename"} {
			if text, _ := said[key].(string); text != "" && folded[key] == 1 {
				t.Fatalf("%q passed", out)
			}
		}
	})
}
