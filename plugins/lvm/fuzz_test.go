package lvm

import (
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

// FuzzAnswersOfLVM: whatever lvs prints, no size is below nothing, and nothing takes
// more than it has.
func FuzzAnswersOfLVM(f *testing.F) {
	f.Add([]byte(golden))
	f.Add([]byte(`{"report":[{"lv":[{"lv_name":"thin","lv_size":"-1","data_percent":"200"},{"lv_name":"x","pool_lv":"thin","lv_size":"9223372036854775807","data_percent":"-1.x"}]}]}`))
	f.Fuzz(func(t *testing.T, out []byte) {
		for _, thin := range []string{"thin", ""} {
			c, err := readContent(out, thin)
			if err != nil {
				continue
			}
			if c.free < 0 || c.free > c.total {
				t.Fatalf("%q: %d of %d are free", out, c.free, c.total)
			}
			for name, v := range c.volumes {
				if v.used < 0 || v.used > v.bytes || v.image != "" && checkID(v.image[len(imagePrefix):]) != nil {
					t.Fatalf("%q: %s is %+v", out, name, v)
				}
			}
		}
	})
}

// FuzzThinDelta checks that the ranges are in order and within the volume, whatever thin_delta prints.
func FuzzThinDelta(f *testing.F) {
	f.Add([]byte(`<superblock data_block_size="128"><diff><same length="2"/><left_only begin="3" length="99"/></diff></superblock>`))
	f.Add([]byte(`<superblock data_block_size="128"><diff><different begin="9223372036854775807" length="2"/></diff></superblock>`))
	f.Fuzz(func(t *testing.T, out []byte) {
		const size = 1 << 20
		var next int64
		_ = readDelta(out, true, size, func(r plugins.Range) {
			if r.Offset < next || r.Length < 1 || r.Offset+r.Length > size {
				t.Fatalf("%q: %+v follows %d", out, r, next)
			}
			next = r.Offset + r.Length
		})
	})
}
