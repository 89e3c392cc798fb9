package backupstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
)

const (
	recentBlocksMax = 16 << 10 // entries in memory before they become a segment
	segmentRatio    = 4        // each segment is at least this many times as large as the next
)

// index finds blocks. Segments say which blocks a pack holds, which never changes, so Repos can share them without
// locks. Whether a pack exists, is condemned or is damaged comes from the store and is kept for each Repo.
type index struct {
	dir string

	mu        sync.RWMutex
	segments  []*segment
	recent    map[blockName][]entry
	packs     map[packID]packState
	additions uint64 // counts calls of add
	condemned map[packID]bool
	damage    map[packID]damageRecord
	findings  map[packID]damageRecord // of this Repo, which override the records in the store
	newer     bool                    // the store has packs of an unknown key generation

	scanned      map[blockName][]entry // in packs without a valid trailer
	scannedPacks map[packID]bool
}

type packState struct {
	present      bool
	storedBytes  int64  // in the store's listing
	indexedBytes int64  // when its trailer was read; 0: its blocks are unknown
	addition     uint64 // the value of additions when it was added
}

// broken reports a pack that has no valid trailer, or has changed its size.
func (p packState) broken() bool {
	return p.present && (p.indexedBytes == 0 || p.indexedBytes != p.storedBytes)
}

// health orders the copies of a block, best first.
type health int

const (
	copyUsable health = iota
	copyCondemned
	copyDamaged
	copyGone
)

// blockCopy is one place that holds a block, or held it.
type blockCopy struct {
	entry
	health health
}

func openIndex(dir string) (*index, error) {
	x := &index{dir: dir, recent: map[blockName][]entry{}, packs: map[packID]packState{}, findings: map[packID]damageRecord{},
		scanned: map[blockName][]entry{}, scannedPacks: map[packID]bool{}}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, cacheFailed(err)
	}
	removeAbandoned(dir)
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, cacheFailed(err)
	}
	for _, file := range files {
		if strings.HasPrefix(file.Name(), temporaryPrefix) {
			continue
		}
		s, packs, err := openSegment(filepath.Join(dir, file.Name()))
		if err != nil { // the trailers of its packs will be read again
			_ = os.Remove(filepath.Join(dir, file.Name()))
			continue
		}
		x.segments = append(x.segments, s)
		for _, e := range packs {
			x.packs[e.pack] = packState{indexedBytes: int64(e.length)}
		}
	}
	return x, nil
}

func (x *index) close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	err := x.spill()
	for _, s := range x.segments {
		err = errors.Join(err, s.file.Close())
	}
	x.segments = nil
	return err
}

// add notes a pack that is in the store. Without entries, it is broken.
func (x *index) add(id packID, size int64, entries []entry) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.additions++
	state := packState{present: true, storedBytes: size, indexedBytes: x.packs[id].indexedBytes, addition: x.additions}
	if len(entries) > 0 && state.indexedBytes == 0 {
		state.indexedBytes = size
		for _, e := range entries {
			x.recent[e.name] = append(x.recent[e.name], e)
		}
		x.recent[blockName{}] = append(x.recent[blockName{}], entry{pack: id, length: uint32(size)})
	}
	x.packs[id] = state
	if len(x.recent) < recentBlocksMax {
		return nil
	}
	return x.spill()
}

// spill turns the recent entries into a segment, and merges segments of similar size.
func (x *index) spill() error {
	if len(x.recent) == 0 {
		return nil
	}
	records := make([]record, 0, len(x.recent))
	for _, entries := range x.recent {
		for _, e := range entries {
			records = append(records, e.record())
		}
	}
	slices.SortFunc(records, compareRecords)
	s, err := writeSegment(x.dir, func(emit func(*record)) error {
		for i := range records {
			emit(&records[i])
		}
		return nil
	})
	if err != nil {
		return cacheFailed(err)
	}
	clear(x.recent)
	x.segments = append(x.segments, s)
	return x.compact()
}

func (x *index) compact() error {
	slices.SortFunc(x.segments, func(a, b *segment) int { return cmp.Compare(a.count, b.count) })
	for i := 0; i+1 < len(x.segments); i++ {
		small, large := x.segments[i], x.segments[i+1]
		if large.count > small.count*segmentRatio {
			continue
		}
		merged, err := mergeSegments(x.dir, large, small, func(id packID) bool { return x.packs[id].indexedBytes > 0 })
		if err != nil {
			return cacheFailed(err)
		}
		for _, old := range []*segment{small, large} {
			_ = old.file.Close()    // it was only read
			_ = os.Remove(old.path) // another Repo may have merged it too
		}
		x.segments = slices.Replace(x.segments, i, i+2, merged)
		return x.compact()
	}
	return nil
}

// copies returns the known copies of a block, best first. The order is the same in every Repo.
func (x *index) copies(name blockName) (copies []blockCopy, err error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	entries := slices.Concat(x.recent[name], x.scanned[name])
	for _, s := range x.segments {
		if entries, err = s.find(name, entries); err != nil {
			return nil, cacheFailed(err)
		}
	}
	for _, e := range entries {
		copies = append(copies, blockCopy{e, x.healthOf(e)})
	}
	slices.SortFunc(copies, func(a, b blockCopy) int {
		return cmp.Or(cmp.Compare(a.health, b.health), bytes.Compare(b.pack[:], a.pack[:])) // newer generations first
	})
	return slices.Compact(copies), nil
}

func (x *index) healthOf(e entry) health {
	switch state := x.packs[e.pack]; {
	case !state.present:
		return copyGone
	case state.broken(), x.damage[e.pack].covers(e.ordinal):
		return copyDamaged
	case x.condemned[e.pack]:
		return copyCondemned
	}
	return copyUsable
}

// usable returns a copy that a new backup may rely on.
func (x *index) usable(name blockName) (entry, bool, error) {
	copies, err := x.copies(name)
	if len(copies) == 0 || copies[0].health != copyUsable {
		return entry{}, false, err
	}
	return copies[0].entry, true, nil
}

// present returns the packs that are in the store and match.
func (x *index) present(match func(packID, packState) bool) map[packID]packState {
	x.mu.RLock()
	defer x.mu.RUnlock()
	packs := map[packID]packState{}
	for id, state := range x.packs {
		if state.present && match(id, state) {
			packs[id] = state
		}
	}
	return packs
}

// reloadAll reads the records and then the list of packs. In the other order, a sweep in between could remove a pack
// and its record, and the pack would look usable. It returns the names of the condemnation records with their packs.
func (r *Repo) reloadAll(ctx context.Context) (map[string][]packID, error) {
	records, err := r.loadCondemned(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := r.loadDamage(ctx); err != nil {
		return nil, err
	}
	return records, r.reload(ctx)
}

// reload lists the packs, and reads the trailers of new ones. Concurrent callers share one listing. The set of
// condemned packs stays as it is: Sweep waits for this Repo before it deletes any that were condemned since it opened.
func (r *Repo) reload(ctx context.Context) error {
	asked := r.reloads.Load()
	r.reloading.Lock()
	defer r.reloading.Unlock()
	if r.reloaded > asked {
		return nil
	}
	number := r.reloads.Add(1)
	r.index.mu.RLock()
	before := r.index.additions
	r.index.mu.RUnlock()
	objects, err := r.cfg.Backend.List(ctx, r.prefix+"packs/")
	if err != nil {
		return err
	}
	listed := make(map[packID]int64, len(objects))
	for _, o := range objects {
		if id, ok := parsePackID(path.Base(o.Name)); ok && o.Name == r.packName(id) {
			listed[id] = o.Size
		}
	}
	err = parallel(ctx, requestsMax, r.index.unread(listed, r.generation()), func(ctx context.Context, id packID) error {
		entries, err := r.readTrailer(ctx, id, listed[id])
		if err != nil {
			return except(err, api.CodeNotFound)
		}
		return r.index.add(id, listed[id], entries)
	})
	if err != nil {
		return err
	}
	r.index.forget(listed, before)
	r.reloaded = number
	return nil
}

// unread notes the listed packs as present if their blocks are known, and returns the others.
func (x *index) unread(listed map[packID]int64, generation uint32) (unread []packID) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, size := range listed {
		switch state := x.packs[id]; {
		case id.generation() > generation:
			x.newer = true
		case state.indexedBytes == 0:
			unread = append(unread, id)
		default:
			state.present, state.storedBytes = true, size
			x.packs[id] = state
		}
	}
	return unread
}

// forget drops the packs that a listing lacks, unless they were added after it began. The next merge drops their entries.
func (x *index) forget(listed map[packID]int64, before uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for id, state := range x.packs {
		if _, ok := listed[id]; !ok && state.addition <= before {
			delete(x.packs, id)
		}
	}
}

func cacheFailed(err error) error {
	return api.Errorf(api.CodeUnavailable, "cannot use the local index cache of the backup store: %v", err).
		Do("check the free space and the permissions of the cache directory")
}
