package journal_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/cluster/journal"
)

// oldLogRecords make a file too large for Open to read it all.
const oldLogRecords = 16000

// crashedFile is the file of a journal that was not closed.
func crashedFile(t *testing.T, entries []journal.Entry) []byte {
	path := filepath.Join(t.TempDir(), "journal.db")
	j := open(t, path)
	j.Append(entries)
	must(t, j.Flush(t.Context()))
	must(t, j.Trim(t.Context(), 200))
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

func fileWith(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "journal.db")
	must(t, os.WriteFile(path, content, 0o600))
	return path
}

// start opens a journal as a node does, and reports whether that has read all of it.
func start(t *testing.T, path string) (j *journal.Journal, whole bool) {
	steps := 0
	j, err := journal.Open(journal.Config{Path: path, SetAsideDamaged: true, Progress: func() { steps++ }})
	must(t, err)
	t.Cleanup(func() { _ = j.Close() })
	return j, steps > oldLogRecords/2
}

// The counter is that of the process, so this test is not parallel.
func TestAStartAfterACrashReadsOnlyTheEndsOfALargeFile(t *testing.T) {
	content := crashedFile(t, largeChain(12000))
	file, err := os.Open(fileWith(t, content))
	must(t, err)
	must(t, file.Sync())
	must(t, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
	must(t, file.Close())
	var before, after unix.Rusage
	must(t, unix.Getrusage(unix.RUSAGE_SELF, &before))
	_, whole := start(t, file.Name())
	must(t, unix.Getrusage(unix.RUSAGE_SELF, &after))
	if read := 512 * (after.Inblock - before.Inblock); whole || read > 64<<20 || len(content) < 100<<20 {
		t.Errorf("read %d of %d bytes; all records: %v", read, len(content), whole)
	}
}

func TestAFileOfAnEarlierReleaseIsReadWholeOnlyOnce(t *testing.T) {
	t.Parallel()
	path := fileWith(t, crashedFile(t, chain(oldLogRecords)))
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoFreelistSync: true})
	must(t, err)
	must(t, db.Update(func(*bbolt.Tx) error { return nil }))
	must(t, db.Close())
	for i := range 8 {
		j, whole := start(t, path)
		if whole != (i == 0) || j.Incident().Reason != "" {
			t.Errorf("start %d: whole: %v; %+v", i, whole, j.Incident())
		}
		must(t, j.Close())
	}
}

func TestRepeatedCrashesBeforeTheInspectionLeadToAWholeOne(t *testing.T) {
	t.Parallel()
	path := fileWith(t, crashedFile(t, chain(oldLogRecords)))
	synctest.Test(t, func(t *testing.T) {
		for i := range 13 {
			j, whole := start(t, path)
			if whole != (i == 5) {
				t.Errorf("start %d: whole: %v", i, whole)
			}
			if i == 9 {
				<-time.After(time.Hour)
			}
			crashed := t.TempDir()
			must(t, os.CopyFS(crashed, os.DirFS(filepath.Dir(path))))
			must(t, j.Close())
			path = filepath.Join(crashed, "journal.db")
		}
	})
}

// Some damage is met by the writer, before the inspection.
func TestDamageThatAStartHasNotSeenIsRepairedWhileTheJournalRuns(t *testing.T) {
	t.Parallel()
	entries := chain(oldLogRecords + 40)
	intact := crashedFile(t, entries[:oldLogRecords])
	lastOfVM3 := binary.BigEndian.AppendUint64([]byte("default/vm-3\x00"), 2*(oldLogRecords-7))
	for name, text := range map[string][]byte{"none": []byte("absent"), "old record": []byte(`"r5000"`), "index": lastOfVM3} {
		content := bytes.Clone(intact)
		for at := 0; at < len(content); at += os.Getpagesize() {
			if page := content[at:][:os.Getpagesize()]; bytes.Contains(page, text) {
				clear(page)
			}
		}
		synctest.Test(t, func(t *testing.T) {
			j, _ := start(t, fileWith(t, content))
			if j.Incident().Reason != "" {
				t.Fatalf("%s: the start has seen the damage", name)
			}
			runAndRepair(t, j, entries)
			if got := j.Incident(); (got.File == "") != (name == "none") || (got.LostThrough > 0) != (name == "old record") {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

// runAndRepair adds records around the inspection, and recovers as a single node does.
func runAndRepair(t *testing.T, j *journal.Journal, entries []journal.Entry) {
	at := entries[oldLogRecords-1].Record
	must(t, j.Expect(t.Context(), at.Index, at.Hash))
	for i := oldLogRecords; i < len(entries); i += 10 {
		j.Append(entries[i : i+10])
		must(t, j.Flush(t.Context()))
		<-time.After(10 * time.Second)
	}
	must(t, j.Salvage(t.Context(), func(context.Context, uint64) error { return nil }))
	if v, err := j.Verify(t.Context(), 0, nil); err != nil || v.Head != entries[len(entries)-1].Record.Hash {
		t.Errorf("after %+v: %+v, %v", j.Incident(), v, err)
	}
}

func TestNoWrongBitInABranchOrTheFreeListStopsALargeJournal(t *testing.T) {
	t.Parallel()
	entries := chain(oldLogRecords + 40)
	intact := crashedFile(t, entries[:oldLogRecords])
	var branches []int
	for at := 0; at < len(intact); at += os.Getpagesize() {
		if intact[at+8] == 1 {
			branches = append(branches, at)
		}
	}
	newest := intact
	if other := intact[os.Getpagesize():]; binary.NativeEndian.Uint64(other[64:]) > binary.NativeEndian.Uint64(intact[64:]) {
		newest = other
	}
	freelist := int(binary.NativeEndian.Uint64(newest[48:])) * os.Getpagesize()
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 16 {
		page := branches[random.IntN(len(branches))]
		if i%2 == 0 {
			page = freelist
		}
		content := bytes.Clone(intact)
		content[page+8*random.IntN(8)+random.IntN(3)] ^= 1 << random.IntN(8)
		synctest.Test(t, func(t *testing.T) {
			j, _ := start(t, fileWith(t, content))
			runAndRepair(t, j, entries)
		})
	}
}
