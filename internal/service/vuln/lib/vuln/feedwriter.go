package vuln

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/debvisor/debvisor/api"
)

// feedWriter writes a feed file, and adds the blocks to the sections of its index.
type feedWriter struct {
	out     io.Writer
	written int64
	index   *index
	encoder *zstd.Encoder

	section *section // of the lines in text
	text    []byte
	lastKey string
}

func newFeedWriter(out io.Writer, x *index) (*feedWriter, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(2*blockBytes), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	w := &feedWriter{out: out, index: x, encoder: encoder}
	return w, w.write([]byte(feedMagic))
}

func (w *feedWriter) write(raw []byte) error {
	w.written += int64(len(raw))
	if w.written > FeedBytesMax {
		return fmt.Errorf("the feed is larger than %s", api.FormatSize(FeedBytesMax))
	}
	_, err := w.out.Write(raw)
	return err
}

// addLine takes the lines in sorted order.
func (w *feedWriter) addLine(line string) error {
	name, _, _ := strings.Cut(line, " ")
	s := w.index.section(name)
	if s != w.section || len(w.text) >= blockBytes {
		if err := w.endBlock(); err != nil {
			return err
		}
	}
	w.section = s
	w.text = append(w.text, line...)
	w.lastKey = line[:strings.IndexByte(line, '\t')+1]
	return nil
}

func (w *feedWriter) endBlock() error {
	if len(w.text) == 0 {
		return nil
	}
	packed := w.encoder.EncodeAll(w.text, nil)
	w.text = w.text[:0]
	return w.addBlock(w.section, strings.Clone(w.lastKey), packed)
}

func (w *feedWriter) addBlock(s *section, lastKey string, packed []byte) error {
	s.Blocks = append(s.Blocks, block{LastKey: lastKey, Offset: w.written, Bytes: int64(len(packed))})
	return w.write(packed)
}

// copyBlocks copies the blocks that a section has in another feed.
func (w *feedWriter) copyBlocks(s *section, from *Feed) error {
	blocks := s.Blocks
	s.Blocks = nil
	for _, b := range blocks {
		packed, err := from.readAt(b.Offset, b.Bytes)
		if err != nil {
			return err
		}
		if err := w.addBlock(s, b.LastKey, packed); err != nil {
			return err
		}
	}
	return nil
}

func (w *feedWriter) finish() error {
	if err := w.endBlock(); err != nil {
		return err
	}
	raw, err := json.Marshal(w.index)
	if err != nil {
		return err
	}
	return w.write(binary.LittleEndian.AppendUint64(raw, uint64(w.written)))
}
