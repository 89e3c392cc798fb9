package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

var (
	_ plugins.Screens = (*Hypervisor)(nil)
	_ plugins.Logs    = (*Hypervisor)(nil)
)

// ConsoleLog implements plugins.Logs: the file that QEMU appends to and
// trimLog keeps short. The daemon is not asked.
func (h *Hypervisor) ConsoleLog(ctx context.Context, id string, since time.Time) (io.ReadCloser, error) {
	if err := errors.Join(ctx.Err(), plugins.CheckID(id)); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(h.config.StateDir)
	if err != nil {
		return nil, fmt.Errorf("open state directory: %w", err)
	}
	defer root.Close()
	var log logFiles
	// Newest first: a rotation between the two opens then repeats a file, which add detects, and skips none.
	for _, name := range []string{consoleFile, consoleFile + rotatedSuffix} {
		if err := log.add(root, filepath.Join(id, name), since); err != nil {
			return nil, errors.Join(fmt.Errorf("open console log: %w", err), log.Close())
		}
	}
	if len(log.files) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "the VM has no console log on this node").Do("start the VM")
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(log.parts...), &log}, nil
}

// rotatedSuffix is what virtlogd appends to the name of a log that has reached its max_size, 2 MiB by default.
const rotatedSuffix = ".0"

// logFiles collects the last consoleLogMax bytes of a console log from its files.
type logFiles struct {
	files []*os.File
	parts []io.Reader // oldest first
	size  int64       // of all parts
	last  fs.FileInfo // of the file that was added last
}

// add puts the end of an older file, if it exists, in front of the parts.
func (l *logFiles) add(root *os.Root, name string, since time.Time) error {
	file, err := root.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	l.files = append(l.files, file)
	stat, err := file.Stat()
	if err != nil {
		return err
	}
	if os.SameFile(stat, l.last) || strings.HasSuffix(name, rotatedSuffix) && stat.ModTime().Before(since) {
		return nil
	}
	// Between two looks at a guest its log may grow beyond what is kept.
	from := max(0, l.size+stat.Size()-consoleLogMax)
	if !since.IsZero() {
		began, err := beganAt(filepath.Join(root.Name(), name), stat.Size(), since)
		if err != nil {
			return err
		}
		from = max(from, began)
	}
	l.parts = append([]io.Reader{io.NewSectionReader(file, from, stat.Size()-from)}, l.parts...)
	l.size, l.last = l.size+stat.Size()-from, stat
	return nil
}

// Close closes all files.
func (l *logFiles) Close() error {
	var err error
	for _, file := range l.files {
		err = errors.Join(err, file.Close())
	}
	return err
}

// rotatedAt returns the time of the last write to the file that precedes log, which is the current or
// the rotated file. Earlier notes in logTimesFile describe other files. It is zero if there is no such file.
func rotatedAt(log string) time.Time {
	previous := log + rotatedSuffix
	if current, rotated := strings.CutSuffix(log, rotatedSuffix); rotated {
		previous = current + ".1"
	}
	stat, err := os.Stat(previous)
	if err != nil {
		return time.Time{}
	}
	return stat.ModTime()
}
