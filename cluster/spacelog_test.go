package cluster

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/diskreserve"
)

// fullDisk never has free space, and records the largest release.
type fullDisk struct{ released int64 }

func (*fullDisk) Usage() (diskreserve.Usage, error) {
	return diskreserve.Usage{TotalBytes: api.TiB, ReservedBytes: api.GiB}, nil
}

func (d *fullDisk) Resize(bytes int64) error {
	d.released = max(d.released, api.GiB-bytes)
	return nil
}

func TestTheLogGetsItsSpaceFromTheReserve(t *testing.T) {
	t.Parallel()
	for form, want := range map[string]int{LogStoreWAL: wal.DefaultSegmentSize, LogStoreBolt: 1} {
		disk := &fullDisk{}
		log, closer, err := openLog(&dataDir{path: t.TempDir(), reserve: diskreserve.New(disk, api.GiB)}, form, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		disk.released = 0
		err = log.StoreLogs([]*raft.Log{{Index: 100, Term: 1}}) // the WAL starts a segment at this index
		if err != nil || disk.released < int64(want) {
			t.Errorf("%s: released %d bytes, want %d: %v", form, disk.released, want, err)
		}
		if err := closer.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
