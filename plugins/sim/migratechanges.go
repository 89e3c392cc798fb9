package sim

import (
	"context"
	"errors"
	"io"

	"github.com/debvisor/debvisor/internal/lib/thin"
	"github.com/debvisor/debvisor/plugins"
)

// changeSender updates the volumes of a migration with a baseline. It runs once before the memory is copied, so that an aborted
// migration leaves overwritten volumes as a real one does, and again when the guest has stopped.
type changeSender struct {
	out  plugins.Departure
	sent map[string]*diskView // by path, what the target has
}

func (s *changeSender) send(ctx context.Context) error {
	for _, path := range s.out.Copy {
		if err := s.sendDisk(ctx, path); err != nil {
			return err
		}
	}
	return nil
}

func (s *changeSender) sendDisk(ctx context.Context, path string) error {
	view := &diskView{}
	err := alterVolume(path, func(v *volumeRecord) error { return view.open(path, v, s.out.Baseline.Series, s.out.Baseline.Mark) })
	earlier := s.sent[path]
	if earlier != nil {
		earlier.before.close()
		view.before.close()
		view = &diskView{size: view.size, now: view.now, before: earlier.now}
	}
	s.sent[path] = view
	if err != nil {
		return err
	}
	changed, err := view.Changed(ctx, plugins.Range{Length: view.size})
	if err != nil {
		return err
	}
	disk := migratedDisk{Path: path}
	for _, r := range changed {
		data, err := view.Allocated(ctx, r)
		if err != nil {
			return err
		}
		disk.Changed = append(disk.Changed, data...)
		disk.Zeroed = append(disk.Zeroed, thin.Holes(r, data)...)
	}
	if earlier != nil {
		disk.Records, err = readRecords(ctx, path)
		if err != nil {
			return err
		}
	}
	return streamDisk(ctx, s.out, disk, func(w io.Writer) error {
		for _, r := range disk.Changed {
			if _, err := io.Copy(w, io.NewSectionReader(view, r.Offset, r.Length)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *changeSender) close() {
	for _, view := range s.sent {
		view.close()
	}
}

func receiveChanges(ctx context.Context, from io.Reader, to plugins.Source, disk migratedDisk) error {
	w, err := openWriter(to)
	if err != nil {
		return err
	}
	for _, r := range disk.Changed {
		if _, err := io.CopyN(io.NewOffsetWriter(w, r.Offset), from, r.Length); err != nil {
			return errors.Join(err, w.Close())
		}
	}
	err = thin.Zero(ctx, w, disk.Zeroed...)
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return addRecords(to.Path, disk.Records)
}
