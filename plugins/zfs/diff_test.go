package zfs

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/plugins"
)

// encode builds a record from 64-bit fields by their offsets.
func encode(kind uint32, payloadBytes int, fields map[int]uint64) []byte {
	raw := make([]byte, recordBytes+payloadBytes)
	binary.NativeEndian.PutUint32(raw, kind)
	for at, value := range fields {
		binary.NativeEndian.PutUint64(raw[at:], value)
	}
	return raw
}

func written(object, offset, length uint64) []byte {
	return encode(recordWrite, int(length), map[int]uint64{8: object, 24: offset, 32: length})
}

func freed(offset, length uint64) []byte {
	return encode(recordFree, 0, map[int]uint64{8: dataObject, 16: offset, 24: length})
}

func stream(records ...[]byte) []byte {
	return slices.Concat(encode(recordBegin, 0, map[int]uint64{8: streamMagic}), slices.Concat(records...), encode(recordEnd, 0, nil))
}

func changes(raw []byte, withFreed bool) (all []plugins.Range, err error) {
	err = readChanges(bytes.NewReader(raw), 1000, withFreed, func(r plugins.Range) error {
		all = append(all, r)
		return nil
	})
	return all, err
}

func sample() []byte {
	return stream(freed(900, math.MaxUint64), written(1, 0, 10), written(1, 10, 10), freed(20, 30), written(1, 100, 10),
		freed(890, 20), freed(950, 10), written(2, 500, 10))
}

func TestRangesAreMergedOrderedAndWithinTheDisk(t *testing.T) {
	for withFreed, want := range map[bool][]plugins.Range{
		true:  {{Length: 50}, {Offset: 100, Length: 10}, {Offset: 890, Length: 110}},
		false: {{Length: 20}, {Offset: 100, Length: 10}},
	} {
		if got, err := changes(sample(), withFreed); err != nil || !slices.Equal(got, want) {
			t.Errorf("with freed ranges %t: got %v, %v; want %v", withFreed, got, err, want)
		}
	}
}

func TestAStreamThatCouldHideAChangeIsRefused(t *testing.T) {
	whole := sample()
	for why, raw := range map[string][]byte{
		"empty":        nil,
		"no header":    whole[recordBytes:],
		"no end":       whole[:len(whole)-recordBytes],
		"wrong magic":  slices.Concat(encode(recordBegin, 0, nil), encode(recordEnd, 0, nil)),
		"nested":       stream(whole),
		"unknown type": stream(encode(8, 0, nil)),
		"descending":   stream(written(1, 100, 10), written(1, 0, 10)),
		"huge payload": stream(encode(recordWrite, 0, map[int]uint64{32: math.MaxUint64})),
	} {
		if got, err := changes(raw, true); err == nil {
			t.Errorf("%s: got %v", why, got)
		}
	}
}

func FuzzSendStream(f *testing.F) {
	f.Add(sample(), true)
	f.Add(stream(freed(math.MaxUint64, math.MaxUint64), written(1, 995, 10)), false)
	f.Fuzz(func(t *testing.T, raw []byte, withFreed bool) {
		all, _ := changes(raw, withFreed)
		end := int64(-1)
		for _, r := range all {
			if r.Offset <= end || r.Length < 1 || r.Length > 1000-r.Offset {
				t.Fatalf("got %v", all)
			}
			end = r.Offset + r.Length
		}
	})
}

func FuzzList(f *testing.F) {
	f.Add("tank\t-\t1\t1\t-\t-\ntank/a\t16384\t1\t0\t-\t-\ntank/a@b\t16384\t0\t1\t-\ttank/c\n")
	f.Add("tank/a\t-1\t0\t0\t-\t\n")
	f.Fuzz(func(t *testing.T, out string) {
		all, _ := parseList(out, "tank")
		for _, one := range families(all) {
			if one.sizeBytes < 0 || one.usedBytes < 0 || len(one.unneeded()) > max(1, len(one.snapshots)) {
				t.Fatalf("got %+v", one)
			}
		}
	})
}

func TestWrittenRangesExcludeFreedOnes(t *testing.T) {
	var got []plugins.Range
	raw := stream(freed(900, math.MaxUint64), written(1, 0, 10), freed(10, 30), written(1, 990, 20), written(2, 0, 10))
	err := readWrites(bytes.NewReader(raw), 1000, true, infallible(func(plugins.Range) {}),
		infallible(func(r plugins.Range) { got = append(got, r) }))
	if want := []plugins.Range{{Length: 10}, {Offset: 990, Length: 10}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestChangesOmitTheHolesOfBothSnapshots(t *testing.T) {
	const size = 2 << 40
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"zfs":         []byte("#!/bin/sh\ncd ${0%/*}\nif [ $3 = -i ]; then cat incremental; else cat ${3#*@}; fi\n"),
		"older":       stream(written(1, 0, 10), freed(10, 90), written(1, 100, 10), freed(110, size)),
		"incremental": stream(freed(10, size-20), written(1, size-10, 10)),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	p := &pool{s: &Storage{config: Config{ZFS: filepath.Join(dir, "zfs")}}}
	got, err := p.changes(t.Context(), dataset{sizeBytes: size, usedBytes: 30}, "v@older", "v@newer")
	want := []plugins.Range{{Length: 10}, {Offset: 100, Length: 10}, {Offset: size - 10, Length: 10}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
