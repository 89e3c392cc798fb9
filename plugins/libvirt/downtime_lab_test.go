//go:build lab

package libvirt_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// counterCode is a boot sector that counts in a register and in memory. It prints "=$" while they agree, and otherwise "!$".
// It never flushes its TLB, which would hide most of the writes that QEMU fails to track.
var counterCode = []byte{
	0xfa, 0xb8, 0x00, 0x10, 0x8e, 0xd8, // no interrupts; ds = 0x1000
	0xba, 0xf8, 0x03, 0xbf, 0x08, 0x00, // dx = the serial port; di = 8
	0x66, 0x8b, 0x1e, 0x00, 0x00, // ebx = [0]
	0x66, 0x43, 0x66, 0xff, 0x06, 0x00, 0x00, // next: ebx++; [0]++
	0x89, 0x1d, 0x81, 0xc7, 0x00, 0x10, // write to one of 16 pages, so that a migration needs several passes
	0x66, 0xf7, 0xc3, 0xff, 0xff, 0xff, 0x00, 0x75, 0xea, // go to next, except once in 2^24 rounds
	0xb0, '=', 0x66, 0x3b, 0x1e, 0x00, 0x00, 0x74, 0x02, 0xb0, '!', // al = whether ebx equals [0]
	0xee, 0xb0, '$', 0xee, 0xeb, 0xd9, // print al and "$"; go to next
}

func TestAMigrationLosesNoWriteToMemory(t *testing.T) {
	t.Parallel()
	machines := twoMachines(t)
	machines[0].alwaysLive = false
	from := machines[0].opened(t)
	to := machines[1].opened(t)

	store, pool := machines[0].filePool(t)
	disk := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: api.MiB}).Source
	content := make([]byte, api.MiB)
	copy(content, counterCode)
	copy(content[510:], "\x55\xaa")
	succeed(t, os.WriteFile(disk.Path, content, 0o600))
	spec := machines[0].spec(t)
	spec.Boot = nil
	spec.MemoryBytes = api.GiB // the first pass lasts until the downtime limit is set
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: disk}}
	succeed(t, from.Start(t.Context(), spec))
	readUntil(t, from, spec.ID, "=$")

	arrival := announced(t, from, spec, disk.Path, disk)
	departure := plugins.Departure{ID: spec.ID, Gen: spec.Gen, BandwidthMax: api.MiB, DowntimeLimit: 10 * time.Millisecond}
	sent, received := move(t, from, to, departure, arrival, func() error { return nil })
	succeed(t, sent, received)
	succeed(t, to.Continue(t.Context(), spec.ID, arrival.Gen))
	if printed := readTimes(t, to, spec.ID, "$", 3); strings.Contains(printed, "!") {
		t.Errorf("the counter in memory differs from that in the register: %q", printed)
	}
}
