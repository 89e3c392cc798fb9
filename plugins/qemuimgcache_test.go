package plugins_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// QEMU refuses cache entries that are larger than a cluster.
func TestASparseImageIsCopiedWhateverItsClusterSize(t *testing.T) {
	img, err := plugins.FindQemuImg("")
	if err != nil {
		t.Skip("requires qemu-img: install qemu-utils")
	}
	run := func(program string, args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s %v: %v: %s", program, args, err, out)
		}
	}
	for layout, size := range map[string]int64{"512": 64 * api.MiB, "64k": 32 * api.GiB, "128k,extended_l2=on": 64 * api.GiB} {
		from := filepath.Join(t.TempDir(), "from")
		to := filepath.Join(t.TempDir(), "to")
		run("qemu-img", "create", "-f", "qcow2", "-o", "cluster_size="+layout, from, fmt.Sprint(size))
		run("qemu-io", "-c", "write -P 1 0 64k", "-c", fmt.Sprintf("write -P 2 %d 4k", size-4096), from)
		source := plugins.Source{Path: from, Format: api.FormatQCOW2}
		if err := img.ConvertToFile(t.Context(), source, "", api.FormatQCOW2, to, nil); err != nil {
			t.Fatalf("%s: %v", layout, err)
		}
		run("qemu-img", "compare", from, to)
	}
}
