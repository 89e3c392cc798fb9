// Package poolrecord keeps a record of each volume of a shared pool in that pool, where it outlives all hosts. The record names the
// volume, describes its VM, and has the time of its last backup. See docs/adr/0070-a-pool-has-a-life-of-its-own.md.
package poolrecord

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/hung"
	"github.com/debvisor/debvisor/plugins"
)

const (
	recordBytesMax = 1 << 20
	batchMax       = 32 // records in one read
	storeTimeout   = time.Minute
)

// Store is where a pool's driver keeps records.
type Store interface {
	// ReadRecords returns nothing for a volume without a record. With an error, it returns those that it could read.
	ReadRecords(ctx context.Context, pool plugins.PoolSpec, ids []string) (map[string][]byte, error)
	// WriteRecord replaces a record in one durable step; nil deletes it. It refuses a record for a volume that the pool lacks.
	WriteRecord(ctx context.Context, pool plugins.PoolSpec, id string, record []byte) error
}

// Node is the part of the agent that a Keeper uses.
type Node interface {
	Name() string
	Epoch() uint64
	Log() hclog.Logger
	State() *fsm.FSM
	ClusterTime() time.Time
	Propose(ctx context.Context, e fsm.Entry) (fsm.Outcome, error)
	RecordStore(pool string) (Store, plugins.PoolSpec, error)
}

// Record is stored as JSON, compressed with gzip.
type Record struct {
	ID      string           `json:"id"`
	Cluster string           `json:"cluster"` // ID
	Stamp   time.Time        `json:"stamp"`   // the volume has all writes up to this time: of its last backup, or its first record
	Volume  api.VolumeRecord `json:"volume"`
	VM      *api.VMRecord    `json:"vm,omitzero"` // that uses the volume, or has left it for another one
}

func (r *Record) encode() ([]byte, error) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if err := json.NewEncoder(w).Encode(r); err != nil {
		return nil, err
	}
	err := w.Close()
	return packed.Bytes(), err
}

// Decode reads and checks the record of a volume.
func Decode(id string, packed []byte) (*Record, error) {
	reader, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	raw, err := io.ReadAll(io.LimitReader(reader, recordBytesMax))
	if err != nil {
		return nil, err
	}
	var r Record
	if err := json.Unmarshal(raw, &r); err != nil {
		return nil, err
	}
	if r.ID != id {
		return nil, fmt.Errorf("it describes volume %.64q", r.ID)
	}
	scan := api.PoolScan{Volumes: []api.UnknownVolume{{ID: id, Record: r.Volume}}}
	if err := scan.Validate(); err != nil || r.VM == nil {
		return &r, err
	}
	r.VM.Settled = false
	r.VM.Pools = nil // whoever controls the storage must not choose what hosts mount
	return &r, r.VM.Validate()
}

// Keeper reads and writes the records for one node. It is safe for concurrent use.
type Keeper struct {
	Node Node

	volumes plugins.Locks // from the reading of a record until it is replaced
	reads   hung.Guard[map[string][]byte]
	updates hung.Guard[struct{}]
}

// Read returns the records of volumes. It skips damaged ones, which must not keep all VMs from starting. With an
// error, it returns those that it could read.
func (k *Keeper) Read(ctx context.Context, pool string, ids []string) (records []*Record, failed error) {
	store, spec, err := k.Node.RecordStore(pool)
	if err != nil {
		return nil, err
	}
	for batch := range slices.Chunk(ids, batchMax) {
		packed, err := k.reads.Do(ctx, fmt.Sprint("pool ", pool, batch), storeTimeout, func() (map[string][]byte, error) {
			return store.ReadRecords(ctx, spec, batch)
		})
		if err != nil {
			failed = fmt.Errorf("read the records in pool %s: %w", pool, err)
		}
		if err != nil && packed == nil { // the whole pool fails or hangs
			break
		}
		for _, id := range batch {
			if r := k.decode(pool, id, packed[id]); r != nil {
				records = append(records, r)
			}
		}
	}
	return records, failed
}

func (k *Keeper) decode(pool, id string, packed []byte) *Record {
	if len(packed) == 0 {
		return nil
	}
	r, err := Decode(id, packed)
	if err != nil {
		k.Node.Log().Error("ignoring a damaged record in a pool", "pool", pool, "volume", id, "error", err)
		return nil
	}
	return r
}

// Update reports a volume that has gone back in time, and then brings its record up to date. captured is the instant of a backup
// that is being taken, or zero.
func (k *Keeper) Update(ctx context.Context, pool, id string, captured time.Time) error {
	key := fmt.Sprintf("the record of volume %s (%d)", id, captured.UnixNano())
	_, err := k.updates.Do(ctx, key, storeTimeout, func() (none struct{}, _ error) {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		release, err := k.volumes.Take(ctx, pool, id)
		if err != nil {
			return none, err
		}
		defer release()
		return none, k.update(ctx, pool, id, captured)
	})
	return err
}

func (k *Keeper) update(ctx context.Context, pool, id string, captured time.Time) error {
	view := k.Node.State().Read() // first, so that each of its backups has left its stamp
	s := subjectOf(view, pool, id)
	if s == nil {
		return api.Errorf(api.CodeConflict, "is not ready for a record").On(api.KindVolume, id)
	}
	store, spec, err := k.Node.RecordStore(pool)
	if err != nil {
		return err
	}
	stored, err := store.ReadRecords(ctx, spec, []string{id})
	if err != nil {
		return err
	}
	if len(stored[id]) == 0 && fsm.WentBack(view, s.volume, s.stored.CreatedAt, "") {
		// The storage is older than the first record. The write fails if it lacks the volume too, which is then lost instead.
		first := s.record(view, &Record{Stamp: s.stored.CreatedAt.UTC()})
		packed, err := first.encode()
		if err != nil {
			return err
		}
		if err := store.WriteRecord(ctx, spec, id, packed); err != nil {
			return err
		}
		stored = map[string][]byte{id: packed}
	}
	have := k.decode(pool, id, stored[id])
	if have == nil {
		have = &Record{Stamp: k.Node.ClusterTime().UTC()}
	} else if fsm.WentBack(view, s.volume, have.Stamp, "") {
		if err := k.reportWentBack(ctx, have, captured); err != nil {
			return err
		}
	}
	next := s.record(view, have)
	rollback := s.unnotedRollback(view)
	next.Stamp = slices.MaxFunc([]time.Time{next.Stamp, captured, rollback}, time.Time.Compare)
	packed, err := next.encode()
	if err != nil || bytes.Equal(packed, stored[id]) && rollback.IsZero() {
		return err
	}
	if err := ctx.Err(); err != nil { // the storage has hung, and another node may write the record by now
		return err
	}
	if err := store.WriteRecord(ctx, spec, id, packed); err != nil || rollback.IsZero() {
		return err
	}
	noted := fsm.VolumeStamp{Node: k.Node.Name(), Epoch: k.Node.Epoch(), VolumeID: id, Stamp: rollback}
	_, err = k.Node.Propose(ctx, fsm.ReportRollbackStamp.Entry(noted))
	return err
}

func (k *Keeper) reportWentBack(ctx context.Context, r *Record, captured time.Time) error {
	volume := api.Key(r.Volume.Tenant, r.Volume.Name)
	k.Node.Log().Error("a volume is older than its last backup or rollback", "volume", volume, "stamp", r.Stamp)
	in := fsm.VolumeStamp{Node: k.Node.Name(), Epoch: k.Node.Epoch(), VolumeID: r.ID, Stamp: r.Stamp}
	if !captured.IsZero() {
		in.SeenAt = captured.Add(-time.Nanosecond)
	}
	_, err := k.Node.Propose(ctx, fsm.ReportWentBack.Entry(in))
	return err
}
