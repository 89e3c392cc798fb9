package supportbundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/internal/lib/redact"
)

const topDirectory = "debvisor-support/"

// archive takes files from several goroutines.
type archive struct {
	created time.Time

	mu      sync.Mutex
	gzip    *gzip.Writer
	tar     *tar.Writer
	missing []Missing
	err     error // of the first failed write
}

func newArchive(out io.Writer) *archive {
	compressed := gzip.NewWriter(out)
	return &archive{created: time.Now().UTC().Truncate(time.Second), gzip: compressed, tar: tar.NewWriter(compressed), missing: []Missing{}}
}

// add stores data without redacting it.
func (a *archive) add(path string, data []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{Name: topDirectory + path, Mode: 0o600, Size: int64(len(data)), ModTime: a.created})
	}
	if a.err == nil {
		_, a.err = a.tar.Write(data)
	}
}

func (a *archive) addText(path string, read func() ([]byte, error)) {
	text, err := read()
	if err != nil {
		a.miss(path, err)
		return
	}
	var out []byte
	for line := range strings.Lines(string(text)) {
		out = append(out, redact.Text(strings.TrimSuffix(line, "\n"))+"\n"...)
	}
	a.add(path, out)
}

func (a *archive) addJSON(path string, read func() (any, error)) {
	value, err := read()
	if err != nil {
		a.miss(path, err)
		return
	}
	data, err := redactedJSON(value)
	if err != nil {
		a.miss(path, err)
		return
	}
	a.add(path, data)
}

func redactedJSON(value any) ([]byte, error) {
	raw, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	raw, err = redact.JSON(raw)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = json.Indent(&out, append(raw, '\n'), "", "  ")
	return out.Bytes(), err
}

func (a *archive) miss(path string, reason error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.missing = append(a.missing, Missing{Path: path, Reason: reason.Error()})
}

func (a *archive) sortedMissing() []Missing {
	a.mu.Lock()
	defer a.mu.Unlock()
	slices.SortFunc(a.missing, func(x, y Missing) int { return strings.Compare(x.Path, y.Path) })
	return slices.Clone(a.missing)
}

func (a *archive) close() error {
	if a.err != nil {
		return a.err
	}
	if err := a.tar.Close(); err != nil {
		return err
	}
	return a.gzip.Close()
}
