package journal

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/debvisor/debvisor/api"
)

// salvage closes one gap.
type salvage struct {
	j       *Journal
	archive func(ctx context.Context, through uint64) error
	gap     gap      // what is left of it after page
	pruned  position // the floor of the damaged file
	page    []Raw
}

// Salvage closes the first gap without other nodes. It takes the intact records from the file that was set aside. A chain has
// no holes, so the journal then begins after the last lost record; archive must save the records before one, which are dropped.
func (j *Journal) Salvage(ctx context.Context, archive func(ctx context.Context, through uint64) error) error {
	j.mu.Lock()
	if len(j.gaps) == 0 {
		j.mu.Unlock()
		return nil
	}
	s := &salvage{j: j, archive: archive, gap: j.gaps[0]}
	j.mu.Unlock()
	if err := s.readKept(ctx, j.Incident().File); err != nil {
		return err
	}
	if s.gap.from.hash == s.gap.end {
		return s.flush(ctx)
	}
	return s.skipTo(ctx, position{s.gap.through, s.gap.end})
}

func (s *salvage) readKept(ctx context.Context, file string) error {
	if !Exists(file) {
		return nil
	}
	pages, err := openPages(file)
	if err != nil {
		s.j.cfg.Logger.Warn("cannot read any record of the damaged audit log", "file", file, "error", err)
		return nil
	}
	defer func() { _ = pages.file.Close() }() // it was only read
	for key, value := range pages.bucket(bucketMeta) {
		if string(key) == keyFloor {
			s.pruned, _ = decodePosition(value) // without it, the first record counts as lost
		}
	}
	previous := s.pruned
	for key, value := range s.records(pages) {
		at, canonical, err := decodeRecord(key, value)
		if err != nil {
			continue
		}
		if err := s.take(ctx, previous, at, canonical); err != nil {
			return err
		}
		previous = at
	}
	return nil
}

// records yields the readable records, oldest first.
func (s *salvage) records(pages *pageReader) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		var block decodedBlock
		for key, value := range pages.bucket(bucketBlocks) {
			if block.load(&s.j.codecs, key, value) != nil {
				continue
			}
			for _, r := range block.records {
				if !yield(r.key, r.value) {
					return
				}
			}
		}
		pages.bucket(bucketRecords)(yield)
	}
}

// take adds a record of the gap if its hash follows from the last one taken, or from the one before it in the damaged file.
func (s *salvage) take(ctx context.Context, previous, at position, canonical []byte) error {
	g := &s.gap
	if at.index <= g.from.index || at.index > g.through || at.index == g.through && at.hash != g.end || g.from.hash == g.end {
		return ctx.Err()
	}
	if api.ChainHash(g.from.hash, canonical) != at.hash {
		if previous.index <= g.from.index || previous.index >= at.index || api.ChainHash(previous.hash, canonical) != at.hash {
			return nil
		}
		if err := s.skipTo(ctx, previous); err != nil {
			return err
		}
	}
	s.page = append(s.page, Raw{Index: at.index, Hash: at.hash, Canonical: bytes.Clone(canonical)})
	g.from = at
	if len(s.page) < PageRecordsMax {
		return nil
	}
	return s.flush(ctx)
}

func (s *salvage) flush(ctx context.Context) error {
	if _, err := s.j.Fill(ctx, s.page); err != nil {
		return err
	}
	s.page = nil
	return ctx.Err()
}

// skipTo lets the journal begin after a position.
func (s *salvage) skipTo(ctx context.Context, to position) error {
	if err := s.flush(ctx); err != nil {
		return err
	}
	from := s.gap.from.index
	if from > s.j.Floor() {
		if err := s.archive(ctx, from); err != nil {
			return err
		}
	}
	if to.hash != s.pruned.hash {
		if err := s.noteLoss(from+1, to.index); err != nil {
			return err
		}
	}
	if err := s.j.Trim(ctx, from); err != nil {
		return err
	}
	s.gap.from = to
	return s.j.StartAt(to.index, to.hash)
}

func (s *salvage) noteLoss(first, last uint64) error {
	s.j.cfg.Logger.Error("audit records are lost", "first", first, "last", last)
	return s.j.noteIncident(func(i *Incident) {
		if i.Reason == "" || i.Acknowledged && !i.LossAccepted {
			i.Time = time.Now().UTC()
			i.Reason = fmt.Sprintf("records %d to %d are missing", first, last)
			i.Acknowledged = i.LossAccepted
		}
		i.LostThrough = last
	})
}
