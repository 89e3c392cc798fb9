package zfsarc_test

import (
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/internal/lib/zfsarc"
)

func TestOnlyTheARCAboveItsMinimumIsReclaimable(t *testing.T) {
	const head = "9 1 0x01 147 39984 1405644657 619562335795635\nname    type data\nc_min   4    100\n"
	for text, want := range map[string]int64{"size 4 350\nl2_size 4 9000\n": 250, "size 4 60\n": 0, "size 4 many\n": 0} {
		if got := zfsarc.ReclaimableBytes(fstest.MapFS{"proc/spl/kstat/zfs/arcstats": {Data: []byte(head + text)}}); got != want {
			t.Errorf("%q: got %d, want %d", text, got, want)
		}
	}
	if got := zfsarc.ReclaimableBytes(fstest.MapFS{}); got != 0 {
		t.Errorf("without ZFS: %d", got)
	}
}
