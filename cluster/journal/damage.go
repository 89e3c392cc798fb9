package journal

import (
	"context"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/debvisor/debvisor/api"
)

// damageError says that stored records are unreadable or altered. Those after the index last may be intact.
type damageError struct {
	error
	last uint64
}

func (e damageError) Unwrap() error { return e.error }

// noteDamage remembers a damageError, and reports whether err is one.
func (j *Journal) noteDamage(err error) bool {
	damage, ok := errors.AsType[damageError](err)
	for ok {
		known := j.damaged.Load()
		if known >= damage.last || j.damaged.CompareAndSwap(known, damage.last) {
			break
		}
	}
	return ok
}

// DamagedThrough is the index of the newest record that a read since Open has found damaged; 0 if there is none.
func (j *Journal) DamagedThrough() uint64 {
	if index := j.damaged.Load(); index > j.Floor() {
		return index
	}
	return 0
}

// IntactFloor is FloorHash, as if the records up to the first one after DamagedThrough had been pruned.
func (j *Journal) IntactFloor() (index uint64, hash api.Hash, err error) {
	defer recovered(&err)
	for {
		damaged := j.DamagedThrough()
		if damaged == 0 {
			index, hash = j.FloorHash()
			return index, hash, nil
		}
		var next position
		err = j.view(func(_ *bbolt.Tx, cursor *recordCursor) (err error) {
			key, value := cursor.Seek(indexKey(damaged + 1))
			if key == nil {
				return brokenAt(damaged)
			}
			next, _, err = decodeRecord(key, value)
			return err
		})
		if j.DamagedThrough() == damaged {
			return next.index, next.hash, err
		}
	}
}

// Scrub checks the chain up to the first gap, so that DamagedThrough knows of damage that nobody has read yet. Unlike Verify,
// it continues after damage, and keeps no transaction open for long.
func (j *Journal) Scrub(ctx context.Context) error {
	span, err := j.Span()
	if err != nil {
		return err
	}
	if after, _, missing := j.Gap(); missing {
		span.Last = after
	}
	var at position
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return err
		}
		index, hash, err := j.IntactFloor()
		if err != nil {
			return err
		}
		if index > at.index {
			at = position{index, hash}
		}
		at, more, err = j.scrubPage(ctx, at, span.Last)
		if err != nil && api.CodeOf(err) != api.CodeGone && j.DamagedThrough() <= at.index {
			return err
		}
	}
	return nil
}

func (j *Journal) scrubPage(ctx context.Context, at position, through uint64) (_ position, more bool, _ error) {
	page, more, err := j.Raw(ctx, at.index, through, PageRecordsMax)
	if err != nil {
		return at, true, err
	}
	for _, r := range page {
		if api.ChainHash(at.hash, r.Canonical) != r.Hash {
			j.noteDamage(damageError{brokenAt(r.Index), r.Index})
		}
		at = position{r.Index, r.Hash}
	}
	return at, more, nil
}
