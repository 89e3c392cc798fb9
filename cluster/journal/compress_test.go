package journal_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/journal"
)

const plentyOfSpace = 1 << 40

// largeChain is chain with records of about 8 KiB, so that 32 fill a block. Every 300th is larger than a block.
func largeChain(n int) []journal.Entry {
	entries := chain(n)
	var head api.Hash
	for i, e := range entries {
		e.Record.Message = strings.Repeat("text", 2<<10)
		if i%300 == 299 {
			e.Record.Message = strings.Repeat("text", 100<<10)
		}
		e.Record.Hash = api.Hash{}
		entries[i].Canonical = e.Record.Canonical()
		head = api.ChainHash(head, entries[i].Canonical)
		e.Record.Hash = head
	}
	return entries
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// written returns a new journal with these records, and its path.
func written(t *testing.T, compressed bool, entries []journal.Entry) (*journal.Journal, string) {
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, path)
	if compressed {
		j.AllowCompression()
	}
	for batch := range slices.Chunk(entries, 100) {
		j.Append(batch)
		must(t, j.Flush(t.Context()))
	}
	return j, path
}

// inFile closes a journal and edits its file.
func inFile(t *testing.T, j *journal.Journal, path string, edit func(*bbolt.Tx) error) {
	t.Helper()
	must(t, j.Close())
	db, err := bbolt.Open(path, 0o600, nil)
	must(t, err)
	must(t, db.Update(edit))
	must(t, db.Close())
}

func sizeOf(t *testing.T, j *journal.Journal) journal.Size {
	t.Helper()
	size, err := j.Size(time.Time{})
	must(t, err)
	return size
}

// answers asks every kind of question about an index.
func answers(ctx context.Context, j *journal.Journal, index uint64) map[string]string {
	text := func(results ...any) string {
		data, _ := json.Marshal(results)
		return fmt.Sprint(string(data), results[len(results)-1])
	}
	key := fmt.Sprint("default/vm-", index%10)
	return map[string]string{
		"At":         text(j.At(ctx, "vm", key, index)),
		"History":    text(j.History(ctx, "vm", key, index, 4)),
		"Raw":        text(j.Raw(ctx, index, index+80, 35)),
		"Recent":     text(j.Recent(ctx, index, 3)),
		"Find":       text(j.Find(ctx, `7","message"`, index, 4)),
		"LastUpTo":   text(j.LastUpTo(index)),
		"LastBefore": text(j.LastBefore(time.Unix(int64(index/2), 0))),
		"Span":       text(j.Span()),
	}
}

func wantSameAnswers(t *testing.T, got, want *journal.Journal, indexes ...uint64) {
	t.Helper()
	for _, index := range indexes {
		wanted := answers(t.Context(), want, index)
		for method, answer := range answers(t.Context(), got, index) {
			if answer != wanted[method] {
				t.Fatalf("%s at %d:\n%.300s\nwant\n%.300s", method, index, answer, wanted[method])
			}
		}
	}
	verified, err := got.Verify(t.Context(), 0, nil)
	must(t, err)
	if wanted, _ := want.Verify(t.Context(), 0, nil); verified != wanted {
		t.Fatalf("verified %+v, want %+v", verified, wanted)
	}
}

func TestCompressionChangesNoAnswer(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	entries := largeChain(600)
	plain, _ := written(t, false, nil)
	packed, path := written(t, true, nil)
	for end := 20; end <= len(entries); end += 20 {
		last := uint64(2 * end)
		replayed := max(0, end-20-random.IntN(80))
		trim := random.Uint64N(last / 2)
		for _, j := range []*journal.Journal{plain, packed} {
			j.Append(entries[replayed:end])
			must(t, j.Flush(t.Context()))
			must(t, j.Trim(t.Context(), trim))
		}
		if end%100 == 0 {
			must(t, packed.Close())
			packed = open(t, path)
			packed.AllowCompression()
		}
		wantSameAnswers(t, packed, plain, 0, plain.Floor(), random.Uint64N(last), last, math.MaxUint64)
	}
	for _, j := range []*journal.Journal{plain, packed} {
		must(t, j.Trim(t.Context(), math.MaxUint64))
	}
	wantSameAnswers(t, packed, plain, 0, 1200)
}

func TestTheFormatChangesOnlyWhenAllowed(t *testing.T) {
	t.Parallel()
	for allowed, want := range map[bool]string{false: "1", true: "2"} {
		j, path := written(t, allowed, largeChain(800))
		must(t, j.Trim(t.Context(), 1400))
		must(t, j.Compact(t.Context(), plentyOfSpace))
		if size := sizeOf(t, j); size.FileBytes > 2<<20 {
			t.Errorf("format %s keeps the space of pruned records: %+v", want, size)
		}
		inFile(t, j, path, func(tx *bbolt.Tx) error {
			format := string(tx.Bucket([]byte("meta")).Get([]byte("format")))
			if format != want || (tx.Bucket([]byte("blocks")) != nil) != allowed {
				t.Errorf("format %s, want %s", format, want)
			}
			return nil
		})
	}
}

func TestAnExistingLogShrinksWhileItIsUsed(t *testing.T) {
	t.Parallel()
	entries := largeChain(1700)
	j, path := written(t, false, entries[:1500])
	before := sizeOf(t, j)
	j.AllowCompression()
	must(t, j.Compact(t.Context(), 1<<20))
	if size := sizeOf(t, j); size.FileBytes < before.FileBytes || size.UsedBytes > before.UsedBytes/5 {
		t.Fatalf("on a nearly full disk: %+v, from %+v", size, before)
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := j.Compact(cancelled, plentyOfSpace); !errors.Is(err, context.Canceled) {
		t.Fatalf("cancelled: %v", err)
	}

	var users sync.WaitGroup
	users.Go(func() {
		for i := 1500; i < len(entries); i++ {
			j.Append(entries[i : i+1])
			newest, err := j.Recent(t.Context(), 0, 1)
			if err != nil || newest[0].Hash != entries[i].Record.Hash {
				t.Errorf("record %d is not the newest: %v", i, err)
			}
		}
	})
	err := j.Compact(t.Context(), plentyOfSpace)
	users.Wait()
	must(t, err)
	if size := sizeOf(t, j); size.FileBytes > before.FileBytes/5 {
		t.Errorf("%+v, from %+v", size, before)
	}
	must(t, j.Close())
	must(t, os.WriteFile(path+".compacting", []byte("left by a crash"), 0o600))
	plain, _ := written(t, false, entries)
	wantSameAnswers(t, open(t, path), plain, 0, 1001, 3000, 3003, 3010, 3025, 3399)
	if files, _ := filepath.Glob(path + "*"); len(files) != 1 {
		t.Errorf("files: %v", files)
	}
}

func TestAGapIsFilledAmongCompressedRecords(t *testing.T) {
	t.Parallel()
	entries := largeChain(500)
	j, path := written(t, true, entries[:100])
	must(t, j.Expect(t.Context(), entries[349].Record.Index, entries[349].Record.Hash))
	j.Append(entries[350:])
	must(t, j.Flush(t.Context()))
	must(t, j.Compact(t.Context(), plentyOfSpace))
	plain, _ := written(t, false, entries)
	var gaps []byte
	for range 2 { // the second time, the file lists a gap that is filled already
		inFile(t, j, path, func(tx *bbolt.Tx) error {
			meta := tx.Bucket([]byte("meta"))
			if gaps == nil {
				gaps = bytes.Clone(meta.Get([]byte("gaps")))
			}
			return meta.Put([]byte("gaps"), gaps)
		})
		j = open(t, path)
		j.AllowCompression()
		for page := range slices.Chunk(entries[100:350], 70) {
			_, err := j.Fill(t.Context(), raws(page))
			must(t, err)
		}
		wantSameAnswers(t, j, plain, 0, 190, 500, 690)
		if size := sizeOf(t, j); size.UsedBytes > sizeOf(t, plain).UsedBytes/5 {
			t.Errorf("not compressed: %+v", size)
		}
	}
}

func TestADamagedBlockIsAnErrorAndTheRestWorks(t *testing.T) {
	t.Parallel()
	entries := largeChain(1200)
	j, path := written(t, true, entries[:1199])
	inFile(t, j, path, func(tx *bbolt.Tx) error {
		blocks := tx.Bucket([]byte("blocks"))
		key, block := blocks.Cursor().Seek([]byte{0, 0, 0, 0, 0, 0, 0, 100})
		block = bytes.Clone(block)
		block[len(block)/2] ^= 1
		return blocks.Put(key, block)
	})
	j = open(t, path)
	j.AllowCompression()
	for method, answer := range answers(t.Context(), j, 100) {
		if method != "Span" && !strings.Contains(answer, "damaged") {
			t.Errorf("%s: %.200s", method, answer)
		}
	}
	if _, err := j.Verify(t.Context(), 0, nil); err == nil {
		t.Error("the log verifies")
	}
	if _, _, err := j.Raw(t.Context(), 0, 200, 100); err == nil {
		t.Error("a read across the block succeeds")
	}
	j.Append(entries[1199:])
	rest, err := j.Verify(t.Context(), 200, nil)
	if err != nil || rest.Last != 2400 {
		t.Errorf("after the block: %+v, %v", rest, err)
	}
}

func TestADamagedPlainRecordStopsOnlyTheCompression(t *testing.T) {
	t.Parallel()
	entries := chain(3000)
	j, path := written(t, false, entries[:2999])
	inFile(t, j, path, func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("records")).Put([]byte{0, 0, 0, 0, 0, 0, 0, 100}, []byte("short"))
	})
	j = open(t, path)
	j.AllowCompression()
	if err := j.Compact(t.Context(), plentyOfSpace); err == nil {
		t.Error("the damage is not reported")
	}
	j.Append(entries[2999:])
	must(t, j.Flush(t.Context()))
}

func TestSizeEstimatesTheGrowth(t *testing.T) {
	t.Parallel()
	entries := chain(20000)
	for _, compressed := range []bool{false, true} {
		j, _ := written(t, compressed, entries[:10000])
		before := sizeOf(t, j)
		j.Append(entries[10000:])
		must(t, j.Flush(t.Context()))
		size, err := j.Size(entries[10000].Record.Time)
		must(t, err)
		if ratio := float64(size.RecentBytes) / float64(size.UsedBytes-before.UsedBytes); ratio < 0.7 || ratio > 1.3 {
			t.Errorf("compressed %v: %+v after %+v", compressed, size, before)
		}
	}
}

func TestDamageIsFoundAndDoesNotStopARestart(t *testing.T) {
	t.Parallel()
	entries := largeChain(1201)
	for _, tail := range []bool{false, true} {
		j, path := written(t, true, entries[:1200])
		must(t, j.Scrub(t.Context()))
		if j.DamagedThrough() != 0 {
			t.Fatal("an intact log is damaged")
		}
		var last uint64
		inFile(t, j, path, func(tx *bbolt.Tx) error {
			var keys [][]byte
			blocks := tx.Bucket([]byte("blocks"))
			must(t, blocks.ForEach(func(key, _ []byte) error { keys = append(keys, key); return nil }))
			if tail {
				keys = keys[len(keys)-4:]
			}
			for _, i := range []int{0, 2, 3} {
				last = binary.BigEndian.Uint64(keys[i])
				must(t, blocks.Put(keys[i], []byte("not a block any more")))
			}
			return nil
		})
		j = open(t, path)
		snapshot := entries[last/2-3].Record
		if tail {
			must(t, j.Expect(t.Context(), snapshot.Index, snapshot.Hash))
			j.Append(entries[last/2-2:])
			must(t, j.Flush(t.Context()))
		}
		must(t, j.Scrub(t.Context()))
		index, hash, err := j.IntactFloor()
		if j.DamagedThrough() != last || index != last+2 || hash != entries[last/2].Record.Hash {
			t.Errorf("damaged through %d, not %d; intact after %d: %v", j.DamagedThrough(), last, index, err)
		}
	}
}
