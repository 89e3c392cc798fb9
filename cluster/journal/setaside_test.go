package journal_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/cluster/journal"
)

// restartOn does what a single node does with this file: it restores a snapshot of the first entries, replays the others, and
// salvages. The journal must then verify. It returns the number of records that were archived.
func restartOn(t *testing.T, content []byte, entries []journal.Entry, snapshot int) (j *journal.Journal, archived int) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "journal.db")
	must(t, os.WriteFile(path, content, 0o600))
	config := journal.Config{Path: path, SetAsideDamaged: true}
	j, err := journal.Open(config)
	must(t, err)
	if incident := j.Incident(); incident.Reason != "" {
		if kept, err := os.ReadFile(incident.File); err != nil || !bytes.Equal(kept, content) {
			t.Fatalf("the damaged file was not kept as it was: %v", err)
		}
	}
	at := entries[snapshot-1].Record
	must(t, j.Expect(t.Context(), at.Index+1, at.Hash))
	j.Append(entries[snapshot:])
	must(t, j.Flush(t.Context()))
	must(t, j.Scrub(t.Context()))
	if j.DamagedThrough() > 0 {
		must(t, j.SetAside())
	}
	must(t, j.Salvage(t.Context(), func(ctx context.Context, through uint64) error {
		records, err := j.Range(ctx, j.Floor(), through, journal.PageRecordsMax)
		archived += len(records)
		return err
	}))
	incident := j.Incident()
	must(t, j.Close())
	j, err = journal.Open(config)
	must(t, err)
	t.Cleanup(func() { _ = j.Close() })
	if j.Incident() != incident {
		t.Fatalf("a restart changed %+v to %+v", incident, j.Incident())
	}
	if v, err := j.Verify(t.Context(), 0, nil); err != nil || v.Head != entries[len(entries)-1].Record.Hash {
		t.Fatalf("after %+v: %+v, %v", incident, v, err)
	}
	return j, archived
}

func prunedFile(t *testing.T, compressed bool, entries []journal.Entry) []byte {
	j, path := written(t, compressed, entries)
	must(t, j.Trim(t.Context(), 20))
	must(t, j.Close())
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

func TestADamagedFileCostsOnlyItsDamagedRecords(t *testing.T) {
	t.Parallel()
	entries := chain(1500)
	whole := prunedFile(t, false, entries)
	alter := func(request string) []byte { return bytes.ReplaceAll(whole, []byte(request), []byte(`"rXXX"`)) }
	for name, c := range map[string]struct {
		content  []byte
		lost     uint64
		archived int
	}{
		"intact":              {whole, 0, 0},
		"after the snapshot":  {alter(`"r900"`), 0, 0},
		"far from the end":    {alter(`"r201"`), 0, 0},
		"before the snapshot": {alter(`"r100"`), 200, 89},
		"at the snapshot":     {alter(`"r200"`), 401, 189},
		"empty":               {nil, 401, 0},
		"truncated":           {whole[:3*os.Getpagesize()], 401, 0},
		"overwritten":         {bytes.Repeat([]byte("junk"), 9000), 401, 0},
	} {
		t.Run(name, func(t *testing.T) {
			j, archived := restartOn(t, c.content, entries, 200)
			got := j.Incident()
			if (got.Reason == "") != (name == "intact") || got.LostThrough != c.lost || j.Floor() != max(20, c.lost) || archived != c.archived {
				t.Errorf("%+v; floor %d; %d records archived", got, j.Floor(), archived)
			}
		})
	}
}

func TestNoWrongBitKeepsAJournalFromOpening(t *testing.T) {
	t.Parallel()
	entries := largeChain(75)
	whole := prunedFile(t, true, entries[:70])
	var heads []int // of the pages that are not part of a larger one
	for page, at := 0, 0; at < len(whole); page, at = page+1, at+os.Getpagesize() {
		if whole[at] == byte(page) && whole[at+7] == 0 && page > 1 {
			heads = append(heads, at)
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	incidents := 0
	for range 100 {
		content := bytes.Clone(whole)
		content[heads[random.IntN(len(heads))]+random.IntN(32<<random.IntN(6))] ^= 1 << random.IntN(8)
		t.Run("flip", func(t *testing.T) {
			if j, _ := restartOn(t, content, entries, 68); j.Incident().Reason != "" {
				incidents++
			}
		})
	}
	if incidents == 0 {
		t.Error("no wrong bit was noticed")
	}
}

func TestAFileInUseIsNotSetAside(t *testing.T) {
	t.Parallel()
	_, path := written(t, false, chain(3))
	_, err := journal.Open(journal.Config{Path: path, SetAsideDamaged: true})
	if others, _ := filepath.Glob(path + ".*"); err == nil || len(others) > 0 {
		t.Errorf("%v; created %v", err, others)
	}
}

func TestPruningAndCompressionNeverLookLikeDamage(t *testing.T) {
	t.Parallel()
	config := journal.Config{Path: filepath.Join(t.TempDir(), "journal.db"), SetAsideDamaged: true}
	entries := chain(12000)
	for round := range 12 {
		j, err := journal.Open(config)
		must(t, err)
		if incident := j.Incident(); incident.Reason != "" {
			t.Fatalf("round %d: %+v", round, incident)
		}
		if round > 6 {
			j.AllowCompression()
		}
		j.Append(entries[round*1000:][:1000])
		must(t, j.Flush(t.Context()))
		must(t, j.Trim(t.Context(), uint64(round*round*220)))
		must(t, j.Compact(t.Context(), plentyOfSpace))
		must(t, j.Close())
	}
}
