package vuln

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/debvisor/debvisor/api"
)

// A feed file consists of feedMagic, blocks, the index as JSON, and the offset of the index as 8 little-endian bytes. A block is a
// zstd frame of sorted lines (see entry.line), so a lookup reads only the blocks of one package.
const (
	feedMagic    = "debvisor vulnerability feed 1\n"
	trailerBytes = 8

	// FeedBytesMax limits the size of a feed file.
	FeedBytesMax    = api.GiB
	indexBytesMax   = 16 * api.MiB
	blockBytes      = 32 << 10 // a block ends with the line that reaches this size
	blockBytesMax   = 1 << 20
	packageBytesMax = 64 << 20 // memory for the entries of one package
	cacheBytesMax   = 32 << 20
	entryBytes      = 160 // memory of an entry besides its line
)

var errDamaged = errors.New("the feed file is damaged")

type index struct {
	Base     string    `json:"base,omitempty"`
	Sections []section `json:"sections"`
}

// section is one source.
type section struct {
	api.VulnFeedSource
	Blocks    []block  `json:"blocks,omitempty"`
	Exploited []string `json:"exploited,omitempty"`
}

type block struct {
	LastKey string `json:"last"`
	Offset  int64  `json:"offset"`
	Bytes   int64  `json:"bytes"`
}

// Feed is an open feed file. It is safe for concurrent use.
type Feed struct {
	file      *os.File
	size      int64
	index     index
	exploited map[string]bool

	mu         sync.Mutex // guards the rest
	decoder    *zstd.Decoder
	textOffset int64 // of the block in text
	text       []byte
	cache      map[string]cachedEntries
	cacheBytes int
}

type cachedEntries struct {
	advisories []advisory
	bytes      int
}

// Open opens a file that Build has written. The caller closes the Feed.
func Open(path string) (*Feed, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	f := &Feed{file: file, exploited: map[string]bool{}, cache: map[string]cachedEntries{}}
	if err := f.readIndex(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	f.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(blockBytesMax))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return f, nil
}

func (f *Feed) readIndex() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	f.size = info.Size()
	magic, err := f.readAt(0, int64(len(feedMagic)))
	if err != nil || string(magic) != feedMagic {
		return errors.New("the file is not a feed that this release of debvisor can read")
	}
	trailer, err := f.readAt(f.size-trailerBytes, trailerBytes)
	if err != nil {
		return err
	}
	offset := int64At(trailer, 0)
	raw, err := f.readAt(offset, f.size-trailerBytes-offset)
	if err != nil {
		return err
	}
	if json.Unmarshal(raw, &f.index) != nil || len(f.index.Sections) == 0 {
		return errDamaged
	}
	for _, s := range f.index.Sections {
		for _, id := range s.Exploited {
			f.exploited[id] = true
		}
	}
	return nil
}

func (f *Feed) readAt(offset, length int64) ([]byte, error) {
	if offset < 0 || length < 0 || length > min(indexBytesMax, f.size-offset) {
		return nil, errDamaged
	}
	raw := make([]byte, length)
	_, err := f.file.ReadAt(raw, offset)
	return raw, err
}

// Close closes the file.
func (f *Feed) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.decoder.Close()
	return f.file.Close()
}

// Sources describes the content of the feed.
func (f *Feed) Sources() []api.VulnFeedSource { return f.index.sources() }

// Base returns BuildOptions.Base.
func (f *Feed) Base() string { return f.index.Base }

// Content reads the whole file.
func (f *Feed) Content() *io.SectionReader { return io.NewSectionReader(f.file, 0, f.size) }

// SHA256 computes the checksum of the file.
func (f *Feed) SHA256() (string, error) {
	sum := sha256.New()
	_, err := io.Copy(sum, f.Content())
	return hex.EncodeToString(sum.Sum(nil)), err
}

func (x *index) sources() (all []api.VulnFeedSource) {
	for _, s := range x.Sections {
		all = append(all, s.VulnFeedSource)
	}
	return all
}

func (x *index) section(name string) *section {
	for i := range x.Sections {
		if x.Sections[i].Name == name {
			return &x.Sections[i]
		}
	}
	return nil
}

// lookup returns the advisories of a package, in the order of byNewestFix. They are shared and must not be changed.
func (f *Feed) lookup(s *section, key string, format Format) ([]advisory, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if cached, ok := f.cache[key]; ok {
		return cached.advisories, nil
	}
	found, err := f.readEntries(s, key, format)
	if err != nil {
		return nil, err
	}
	f.cacheBytes += found.bytes
	for other, cached := range f.cache { // evicts at random
		if f.cacheBytes <= cacheBytesMax {
			break
		}
		f.cacheBytes -= cached.bytes
		delete(f.cache, other)
	}
	f.cache[key] = found
	return found.advisories, nil
}

func (f *Feed) readEntries(s *section, key string, format Format) (cachedEntries, error) {
	found := cachedEntries{bytes: entryBytes + len(key)}
	var entries []entry
	prefix := []byte(key)
	first, _ := slices.BinarySearchFunc(s.Blocks, key, func(b block, key string) int { return strings.Compare(b.LastKey, key) })
	for _, b := range s.Blocks[first:] {
		if err := f.unpack(b); err != nil {
			return found, err
		}
		for line := range bytes.Lines(f.text) {
			rest, matches := bytes.CutPrefix(line, prefix)
			if !matches {
				continue
			}
			e, ok := parseEntry(string(rest))
			if !ok {
				return found, errDamaged
			}
			entries = append(entries, e)
			found.bytes += entryBytes + len(rest)
		}
		if found.bytes > packageBytesMax {
			return found, fmt.Errorf("it has too many advisories for %s", strings.TrimSpace(key))
		}
		if b.LastKey != key {
			break
		}
	}
	found.advisories = byNewestFix(format, entries)
	return found, nil
}

func (f *Feed) unpack(b block) error {
	if f.textOffset == b.Offset && len(f.text) > 0 {
		return nil
	}
	packed, err := f.readAt(b.Offset, b.Bytes)
	if err != nil {
		return err
	}
	f.textOffset = b.Offset
	f.text, err = f.decoder.DecodeAll(packed, f.text[:0])
	if err != nil || len(f.text) == 0 {
		f.text = nil
		return errDamaged
	}
	return nil
}
