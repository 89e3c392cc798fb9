package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/thin"
	"github.com/debvisor/debvisor/plugins"
)

const (
	contentsDir = "contents"          // of a pool; it has a directory for each volume with bytes of its own
	textMagic   = "debvisor sim text" // begins a disk with a text; the text's length and the text follow
	textHead    = len(textMagic) + 4
	textMax     = 1 << 20 // bytes
)

// content is what a simulated disk holds: the bytes of a file, then zeros. A text that a test wrote covers their beginning.
type content struct {
	Data  string `json:"data,omitzero"`
	Bytes string `json:"bytes,omitzero"` // UUID of a sparse file that never changes; empty: the volume's raw image, if any
}

// contentDir holds the files of the volume whose record is at path.
func contentDir(path string) string {
	return filepath.Join(filepath.Dir(filepath.Dir(path)), contentsDir, filepath.Base(path))
}

// file is the path of the file with the bytes of c; empty: they are all zeros.
func (v *volumeRecord) file(path string, c content) string {
	if c.Bytes != "" {
		return filepath.Join(contentDir(path), c.Bytes)
	}
	image := filepath.Join(filepath.Dir(filepath.Dir(path)), imagesDir, v.Image+"."+api.FormatRaw)
	if _, err := os.Stat(image); err != nil || v.Image == "" {
		return ""
	}
	return image
}

// contents lists the present content of the volume, and those of its snapshots and marks.
func (v *volumeRecord) contents() []*content {
	all := []*content{&v.content}
	for i := range v.Snapshots {
		all = append(all, &v.Snapshots[i].content)
	}
	for i := range v.Marks {
		all = append(all, &v.Marks[i].content)
	}
	return all
}

// pruneContents removes the files that the record no longer names. One that stays is removed with the volume.
func (v *volumeRecord) pruneContents(path string) {
	entries, _ := os.ReadDir(contentDir(path)) // most volumes have no such directory
	for _, e := range entries {
		used := slices.ContainsFunc(v.contents(), func(c *content) bool { return c.Bytes == e.Name() })
		if !used && !strings.HasPrefix(e.Name(), tempPrefix) {
			_ = os.Remove(filepath.Join(contentDir(path), e.Name()))
		}
	}
}

// contentAt is what the volume at path held at a snapshot, or holds now, and the file with those bytes.
func contentAt(path, moment string) (c content, file string, err error) {
	found := moment == ""
	err = look(path, func(v *volumeRecord) {
		c = v.content
		for _, s := range v.Snapshots {
			if s.Name == moment {
				c, found = s.content, true
			}
		}
		file = v.file(path, c)
	})
	if err == nil && !found {
		err = api.Errorf(api.CodeNotFound, "does not have the snapshot").On(api.KindVolume, filepath.Base(path))
	}
	return c, file, err
}

// adoptContent gives the volume at path the file that holds the bytes of c in another volume.
func adoptContent(path string, c content, file string) (content, error) {
	if file == "" {
		return c, nil
	}
	if c.Bytes == "" {
		c.Bytes = uuid.NewSHA1(uuid.Nil, []byte(file)).String()
	}
	to := filepath.Join(contentDir(path), c.Bytes)
	if err := os.MkdirAll(filepath.Dir(to), 0o750); err != nil {
		return c, err
	}
	if err := os.Link(file, to); err == nil || errors.Is(err, fs.ErrExist) {
		return c, nil
	}
	f, err := draftContent(path, file) // the pools are on different file systems
	if err != nil {
		return c, err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return c, err
	}
	return c, os.Rename(f.Name(), to)
}

// draftContent creates a temporary file for the volume at path, as a sparse copy of another file unless from is empty.
func draftContent(path, from string) (*os.File, error) {
	if err := os.MkdirAll(contentDir(path), 0o750); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(contentDir(path), tempPrefix)
	if err != nil || from == "" {
		return f, err
	}
	if err := copySparse(f, from); err != nil {
		return nil, errors.Join(fmt.Errorf("copy a simulated disk: %w", err), f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

func copySparse(to *os.File, from string) error {
	f, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	ranges, err := dataRanges(f, plugins.Range{Length: api.VolumeSizeMax})
	for _, r := range ranges {
		if err == nil {
			_, err = io.Copy(io.NewOffsetWriter(to, r.Offset), io.NewSectionReader(f, r.Offset, r.Length))
		}
	}
	return err
}

// dataRanges lists the parts of a file that are not holes. A nil file has none.
func dataRanges(f *os.File, within plugins.Range) (out []plugins.Range, err error) {
	for at, end := within.Offset, within.Offset+within.Length; f != nil && at < end; {
		start, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) || err == nil && start >= end {
			break
		}
		if err == nil {
			at, err = f.Seek(start, unix.SEEK_HOLE)
		}
		if err != nil {
			return nil, fmt.Errorf("find the data of a simulated disk: %w", err)
		}
		out = append(out, plugins.Range{Offset: start, Length: min(at, end) - start})
	}
	return out, nil
}

// encodeText is how a disk with that text begins.
func encodeText(text string) []byte {
	if text == "" {
		return nil
	}
	return append(binary.BigEndian.AppendUint32([]byte(textMagic), uint32(len(text))), text...)
}

// extractText returns the text that a file begins with, if any, and replaces it with zeros.
func extractText(f *os.File) (string, error) {
	head := make([]byte, textHead+textMax)
	if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	n := int(binary.BigEndian.Uint32(head[len(textMagic):]))
	if string(head[:len(textMagic)]) != textMagic || n == 0 || n > textMax {
		return "", nil
	}
	_, err := f.WriteAt(make([]byte, textHead+n), 0)
	return string(head[textHead : textHead+n]), err
}

// sendContent writes a file for receiveContent.
func sendContent(ctx context.Context, w io.Writer, file string, sizeBytes int64) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return plugins.WriteExtents(ctx, w, f, nil, sizeBytes, func(int64) {})
}

// receiveContent stores a file of the volume at path under a temporary name, which it returns.
func receiveContent(ctx context.Context, r io.Reader, path string, sizeBytes int64) (string, error) {
	f, err := draftContent(path, "")
	if err != nil {
		return "", err
	}
	err = plugins.ReadExtents(ctx, r, f, sizeBytes)
	return f.Name(), errors.Join(err, f.Sync(), f.Close())
}

// WriteBytes plays a guest that writes to the disk at path.
func WriteBytes(path string, offset int64, data []byte) error {
	w, err := openWriter(plugins.Source{Path: path})
	if err != nil {
		return err
	}
	_, err = w.WriteAt(data, offset)
	return errors.Join(err, w.Close())
}

// Discard plays a guest that discards a range of the disk at path. As in QEMU, all of it counts as changed.
func Discard(path string, r plugins.Range) error {
	w, err := openWriter(plugins.Source{Path: path})
	if err != nil {
		return err
	}
	err = thin.Zero(context.Background(), w, r)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return alterVolume(path, func(v *volumeRecord) error {
		for i := range v.Marks {
			v.Marks[i].Inherited = mergeRanges(append(v.Marks[i].Inherited, r))
		}
		return nil
	})
}

// ViewDisk calls read with the content of the disk at path.
func ViewDisk(path string, read func(plugins.DiskView) error) error {
	var v volumeRecord
	if err := look(path, func(found *volumeRecord) { v = *found }); err != nil {
		return err
	}
	view := &diskView{}
	defer view.close()
	if err := view.open(path, &v, "", ""); err != nil {
		return err
	}
	return read(view)
}

// ReadBytes returns the whole content of the disk at path, which must fit into memory.
func ReadBytes(path string) (data []byte, err error) {
	err = ViewDisk(path, func(disk plugins.DiskView) error {
		data = make([]byte, disk.Size())
		_, err := disk.ReadAt(data, 0)
		return err
	})
	return data, err
}
