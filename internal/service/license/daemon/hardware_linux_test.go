package daemon

import (
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
)

func TestHardwareCountsPhysicalCoresAndIgnoresPlaceholders(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	write := func(name string, value any) { root[name] = &fstest.MapFile{Data: fmt.Appendln(nil, value)} }
	for cpu := range 24 { // 2 sockets of 6 cores with 2 threads
		dir := fmt.Sprintf("sys/devices/system/cpu/cpu%d/topology/", cpu)
		write(dir+"physical_package_id", cpu%12/6)
		write(dir+"thread_siblings_list", fmt.Sprint(cpu%12, ",", cpu%12+12))
	}
	write("sys/class/dmi/id/product_uuid", "4C4C4544-0042-3510-8052-B4C04F4E3232")
	write("sys/class/dmi/id/board_serial", "CN7475")
	write("etc/machine-id", "0a1b2c")
	first := readHardware(root)
	write("sys/class/dmi/id/board_serial", "To be filled by O.E.M.")
	if second := readHardware(root); first.Sockets != 2 || first.Cores != 12 || !api.SameFingerprint(first.Fingerprint, second.Fingerprint) {
		t.Errorf("got %+v, then %+v", first, second)
	}
	write("sys/class/dmi/id/product_uuid", "00000000-0000-0000-0000-000000000000")
	if got := readHardware(root).Fingerprint; got != "" {
		t.Errorf("one known value gives the fingerprint %q", got)
	}
}
