package zfs

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// SnapshotOptions implements plugins.SnapshotDiffs.
func (s *Storage) SnapshotOptions(ctx context.Context, disk plugins.DiskSpec, name string) (string, error) {
	p, f, err := s.findDisk(ctx, disk, name)
	if err != nil {
		return "", err
	}
	snapshot := f.name + snapshotPrefix + name
	return p.source(snapshot).ImageOptions(), p.awaitDevice(ctx, snapshot)
}

// DiffDisk implements plugins.SnapshotDiffs. ZFS reads every block that it reports as written. It does not tell a freed
// range from one that was never written, so the difference between two snapshots also includes holes that both have.
func (s *Storage) DiffDisk(ctx context.Context, disk plugins.DiskSpec, from, to string, each func(plugins.Range)) error {
	return s.DiffWrites(ctx, disk, from, to, each, func(plugins.Range) {})
}

var _ plugins.SnapshotWrites = (*Storage)(nil)

// DiffWrites implements plugins.SnapshotWrites.
func (s *Storage) DiffWrites(ctx context.Context, disk plugins.DiskSpec, from, to string, changed, written func(plugins.Range)) error {
	names := []string{to}
	if from != "" {
		names = append(names, from)
	}
	p, f, err := s.findDisk(ctx, disk, names...)
	if err != nil || from == to {
		return err
	}
	target, _ := f.snapshot(snapshotPrefix + to)
	older, newer := "", target.name
	if from != "" {
		older = f.name + snapshotPrefix + from
		if order := f.snapshotNames(); slices.Index(order, from) > slices.Index(order, to) {
			older, newer = newer, older
		}
	}
	if newer != target.name { // the stream leads away from the target, so a range that it frees has data there
		return p.diff(ctx, older, newer, target.sizeBytes, func(r plugins.Range) error {
			changed(r)
			written(r)
			return nil
		})
	}
	return p.readSend(ctx, older, newer, func(stream io.Reader) error {
		return readWrites(stream, target.sizeBytes, older != "", infallible(changed), infallible(written))
	})
}

func infallible(each func(plugins.Range)) func(plugins.Range) error {
	return func(r plugins.Range) error {
		each(r)
		return nil
	}
}

// diff reports the ranges within sizeBytes that may differ between two snapshots; without older, those that hold data.
func (p *pool) diff(ctx context.Context, older, newer string, sizeBytes int64, each func(plugins.Range) error) error {
	return p.readSend(ctx, older, newer, func(stream io.Reader) error { return readChanges(stream, sizeBytes, older != "", each) })
}

// readSend passes the output of zfs send to read.
func (p *pool) readSend(ctx context.Context, older, newer string, read func(io.Reader) error) error {
	program, err := p.program()
	if err != nil {
		return err
	}
	args := []string{"send", "-c"} // -c saves decompressing blocks that are only skipped
	if older != "" {
		args = append(args, "-i", p.full(older))
	}
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(p.explain(plugins.StreamProgram(ctx, sendTimeout, w, program, append(args, p.full(newer))...)))
	}()
	err = read(r)
	if err == nil {
		_, err = io.Copy(io.Discard, r) // waits for the exit status
	}
	cancel()
	err = errors.Join(err, r.Close())
	<-done
	return err
}

// A send stream is a series of dmu_replay_record_t (include/sys/zfs_ioctl.h of OpenZFS) in the sender's byte order. Some
// records are followed by a payload.
const (
	recordBytes     = 312
	payloadBytesMax = 16 << 20 // SPA_MAXBLOCKSIZE
	streamMagic     = 0x2F5bacbac
	dataObject      = 1 // ZVOL_OBJ holds the content of a zvol
)

// Types of records. The others occur only with options of zfs send that are not used here.
const (
	recordBegin = iota
	recordObject
	recordFreeObjects
	recordWrite
	recordFree
	recordEnd
)

// record is the part of a record that tells where a zvol changed.
type record struct {
	kind                   uint32
	object, offset, length uint64
	payloadBytes           uint64
}

func decodeRecord(raw []byte) (record, error) {
	u32 := func(at int) uint32 { return binary.NativeEndian.Uint32(raw[at:]) }
	u64 := func(at int) uint64 { return binary.NativeEndian.Uint64(raw[at:]) }
	r := record{kind: u32(0), object: u64(8)}
	switch r.kind {
	case recordBegin:
		if u64(8) != streamMagic {
			return r, badStream("it has the magic number %#x", u64(8))
		}
		r.payloadBytes = uint64(u32(4))
	case recordObject:
		r.payloadBytes = (uint64(u32(28)) + 7) &^ 7 // drr_bonuslen, padded
	case recordWrite:
		r.offset, r.length, r.payloadBytes = u64(24), u64(32), u64(32)
		if raw[50] != 0 { // drr_compressiontype
			r.payloadBytes = u64(96) // drr_compressed_size
		}
	case recordFree:
		r.offset, r.length = u64(16), u64(24)
	case recordFreeObjects, recordEnd:
	default:
		return r, badStream("it has a record of type %d", r.kind)
	}
	if r.payloadBytes > payloadBytesMax {
		return r, badStream("a record has %d bytes of data", r.payloadBytes)
	}
	return r, nil
}

func badStream(format string, args ...any) error {
	return api.Errorf(api.CodeUnavailable, "cannot read the output of zfs send: %s", fmt.Sprintf(format, args...))
}

// readChanges reads a send stream up to its end record, in constant memory. It reports the written ranges within
// sizeBytes, and with freed also the freed ones: merged, and in ascending order.
func readChanges(stream io.Reader, sizeBytes int64, freed bool, each func(plugins.Range) error) error {
	return readWrites(stream, sizeBytes, freed, each, func(plugins.Range) error { return nil })
}

// readWrites is readChanges, and also reports the written ranges on their own.
func readWrites(stream io.Reader, sizeBytes int64, freed bool, each, written func(plugins.Range) error) error {
	writes := merger{each: written}
	in, raw := bufio.NewReaderSize(stream, copyBytes), make([]byte, recordBytes)
	ranges := merger{each: each}
	size := uint64(sizeBytes)
	tail := size // everything from here on was freed; ZFS reports that before the writes
	for first := true; ; first = false {
		r, err := readRecord(in, raw)
		if err == nil && r.kind == recordWrite && r.object == dataObject && r.offset < size {
			err = writes.add(r.offset, r.offset+min(r.length, size-r.offset))
		}
		switch {
		case err != nil:
			return err
		case first != (r.kind == recordBegin):
			return badStream("it does not have exactly one header")
		case r.kind == recordEnd:
			if err := ranges.add(tail, size); err != nil {
				return err
			}
			if err := writes.flush(); err != nil {
				return err
			}
			return ranges.flush()
		case r.object != dataObject || r.offset >= size || r.length == 0 || r.kind == recordFree && !freed:
		case r.kind == recordFree && r.length >= size-r.offset:
			tail = min(tail, r.offset)
		case r.offset < tail:
			if err := ranges.add(r.offset, r.offset+min(r.length, size-r.offset)); err != nil {
				return err
			}
		}
	}
}

// readRecord reads a record into raw and skips its payload.
func readRecord(in *bufio.Reader, raw []byte) (r record, err error) {
	if _, err = io.ReadFull(in, raw); err == nil {
		r, err = decodeRecord(raw)
	}
	if err == nil {
		_, err = in.Discard(int(r.payloadBytes))
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return r, badStream("it is incomplete")
	}
	return r, err
}

// merger joins ranges that touch or overlap. They must arrive in the order of their starts.
type merger struct {
	each       func(plugins.Range) error
	start, end uint64 // not reported yet
}

func (m *merger) add(start, end uint64) error {
	switch {
	case start < m.start:
		return badStream("offset %d follows offset %d", start, m.start)
	case start > m.end:
		if err := m.flush(); err != nil {
			return err
		}
		m.start = start
	}
	m.end = max(m.end, end)
	return nil
}

func (m *merger) flush() error {
	if m.end == m.start {
		return nil
	}
	return m.each(plugins.Range{Offset: int64(m.start), Length: int64(m.end - m.start)})
}
