package diskreserve_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

const mib = 1 << 20

type disk struct {
	usage   diskreserve.Usage
	failure error
}

func (d *disk) Usage() (diskreserve.Usage, error) { return d.usage, nil }

func (d *disk) Resize(bytes int64) error {
	if d.failure == nil {
		d.usage.FreeBytes -= bytes - d.usage.ReservedBytes
		d.usage.ReservedBytes = bytes
	}
	return d.failure
}

func check(t *testing.T, r *diskreserve.Reserve, full bool) {
	t.Helper()
	if err := r.Check(); err != nil || r.Full() != full {
		t.Fatalf("full: %v, want %v; error: %v", r.Full(), full, err)
	}
}

func TestTheReserveOutlastsAWriterThatTakesAllFreeSpace(t *testing.T) {
	d := &disk{usage: diskreserve.Usage{TotalBytes: 4096 * mib, FreeBytes: 1024 * mib}}
	r := diskreserve.New(d, 256*mib)
	check(t, r, false)
	for range 1000 {
		d.usage.FreeBytes = 0
		check(t, r, true)
	}
	r.MakeRoom(64 * mib)
	if d.usage.FreeBytes != 65*mib || d.usage.ReservedBytes != 127*mib {
		t.Fatalf("after making room: %+v", d.usage)
	}
	for r.Release() {
		check(t, r, true) // released space does not count as free
	}
	r = diskreserve.New(d, 256*mib) // a restart
	check(t, r, true)
	d.usage.FreeBytes = 300 * mib
	check(t, r, false)
	if d.usage.ReservedBytes != 256*mib {
		t.Fatalf("not refilled: %+v", d.usage)
	}
}

func TestUnusualFileSystems(t *testing.T) {
	small := diskreserve.Usage{TotalBytes: 80 * mib, FreeBytes: 40 * mib}
	for name, test := range map[string]struct {
		disk disk
		full bool
	}{
		"smaller than the reserve": {disk{usage: small}, false},
		"no size":                  {disk{}, false},
		"no fallocate":             {disk{small, errors.ErrUnsupported}, false},
		"over quota":               {disk{small, syscall.EDQUOT}, true},
		"no inodes":                {disk{usage: diskreserve.Usage{TotalBytes: 80 * mib, FreeBytes: 40 * mib, NoInodes: true}}, true},
	} {
		t.Run(name, func(t *testing.T) { check(t, diskreserve.New(&test.disk, 256*mib), test.full) })
	}
}
