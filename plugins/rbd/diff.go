package rbd

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.SnapshotDiffs = (*Storage)(nil)

// DiffDisk implements plugins.SnapshotDiffs. It does not use --whole-object, which relies on the object map and has
// been seen to miss changes. A list that exceeds the output limit of plugins.RunProgram is an error.
func (s *Storage) DiffDisk(ctx context.Context, disk plugins.DiskSpec, from, to string, each func(plugins.Range)) error {
	p, image, err := s.volumeAt(disk)
	if err := errors.Join(err, plugins.CheckSnapshotName(to), plugins.CheckSnapshotName(cmp.Or(from, to))); err != nil {
		return err
	}
	args := []string{"diff", "--format", "json", p.at(image) + "@" + plugins.MomentPrefix + to}
	if from != "" {
		args = append(args, "--from-snap", plugins.MomentPrefix+from)
	}
	out, err := p.run(ctx, progress.UntilStalled, s.config.RBD, "rbd", args...)
	if err != nil {
		return err
	}
	ranges, err := readAnswer[[]plugins.Range](out) // discarded ranges are listed too
	if err != nil {
		return err
	}
	slices.SortFunc(ranges, func(a, b plugins.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	var done int64
	for _, r := range ranges {
		if start, end := max(done, r.Offset), r.Offset+r.Length; end > start {
			each(plugins.Range{Offset: start, Length: end - start})
			done = end
		}
	}
	return nil
}

// SnapshotOptions implements plugins.SnapshotDiffs.
func (s *Storage) SnapshotOptions(_ context.Context, disk plugins.DiskSpec, name string) (string, error) {
	_, _, err := s.volumeAt(disk)
	if err := errors.Join(err, plugins.CheckSnapshotName(name)); err != nil {
		return "", err
	}
	return disk.Source.ImageOptions() + ",file.snapshot=" + plugins.MomentPrefix + name, nil
}
