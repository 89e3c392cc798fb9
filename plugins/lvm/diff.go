package lvm

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/progress"
	"github.com/debvisor/debvisor/plugins"
)

const (
	diffTimeout  = progress.UntilStalled
	metadataLock = "metadata snapshot" // a thin pool has at most one
	chunkMax     = 1 << 21             // sectors; device-mapper allows 1 GiB
)

var _ plugins.SnapshotDiffs = (*Storage)(nil)

// SnapshotOptions implements plugins.SnapshotDiffs.
func (s *Storage) SnapshotOptions(ctx context.Context, disk plugins.DiskSpec, name string) (string, error) {
	p, c, id, err := s.volumeAt(ctx, disk)
	if err != nil {
		return "", err
	}
	moment, err := c.moment(id, name)
	if err != nil {
		return "", err
	}
	return p.source(moment).ImageOptions(), p.activate(ctx, moment, c.volumes[moment])
}

// moment is the logical volume of a snapshot, or CodeNotFound.
func (c content) moment(id, name string) (string, error) {
	moment := plugins.BlockMoment(id, name)
	if _, there := c.volumes[moment]; !there {
		return "", api.Errorf(api.CodeNotFound, "volume %s has no such snapshot", id).On(api.KindSnapshot, name)
	}
	return moment, nil
}

// DiffDisk implements plugins.SnapshotDiffs with thin_delta. Compared with itself, a snapshot shows its mapped chunks.
// A list that exceeds the output limit of plugins.RunProgram is an error.
func (s *Storage) DiffDisk(ctx context.Context, disk plugins.DiskSpec, from, to string, each func(plugins.Range)) error {
	p, c, id, err := s.volumeAt(ctx, disk)
	if err != nil {
		return err
	}
	if from != "" {
		from, err = c.moment(id, from)
		if err != nil {
			return err
		}
	}
	to, err = c.moment(id, to)
	if err != nil {
		return err
	}
	if err := p.activate(ctx, to, c.volumes[to]); err != nil { // and with it the pool
		return err
	}
	return p.diff(ctx, from, to, c.volumes[to].bytes, each)
}

// thinID is the number of a thin volume in the metadata of its pool.
func (p *pool) thinID(ctx context.Context, name string) (string, error) {
	out, err := p.read(ctx, "lvs", "--noheadings", "-o", "thin_id", p.at(name))
	if err != nil {
		return "", err
	}
	id := strings.TrimSpace(string(out))
	if _, err := strconv.ParseUint(id, 10, 32); err != nil {
		return "", fmt.Errorf("parse the thin device ID of %s: %w", p.at(name), err)
	}
	return id, nil
}

// thinDelta compares two thin devices in a snapshot of the pool's metadata, which the kernel keeps changing.
func (p *pool) thinDelta(ctx context.Context, from, to string) (out []byte, err error) {
	for _, program := range []string{"thin_delta", "dmsetup"} {
		if _, err := exec.LookPath(program); err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "%s is not installed on this node", program).
				Do("install the Debian packages thin-provisioning-tools and dmsetup")
		}
	}
	device := strings.ReplaceAll(p.group, "-", "--") + "-" + strings.ReplaceAll(p.thin, "-", "--")
	release, err := p.s.makes.Take(ctx, metadataLock, device)
	if err != nil {
		return nil, err
	}
	defer release()
	message := func(text string) error {
		_, err := plugins.RunProgram(context.WithoutCancel(ctx), readTimeout, nil, "dmsetup", "message", device+"-tpool", "0", text)
		return err
	}
	if message("reserve_metadata_snap") != nil {
		// A killed process left its snapshot. That must not be read: device IDs are reused.
		err := message("release_metadata_snap")
		if err == nil {
			err = message("reserve_metadata_snap")
		}
		if err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "cannot snapshot the metadata of thin pool %s: %v", p.at(p.thin), err)
		}
	}
	defer func() { err = errors.Join(err, message("release_metadata_snap")) }()
	return plugins.RunProgram(ctx, diffTimeout, nil, "thin_delta", "--metadata-snap", "--snap1", from, "--snap2", to,
		"/dev/mapper/"+device+"_tmeta")
}

// readDelta reports the ranges in the output of thin_delta that differ, or with all every one that is mapped.
func readDelta(raw []byte, all bool, sizeBytes int64, each func(plugins.Range)) error {
	var delta struct {
		Sectors int64 `xml:"data_block_size,attr"`
		Diff    *struct {
			Runs []struct {
				XMLName xml.Name
				Begin   int64 `xml:"begin,attr"`
				Length  int64 `xml:"length,attr"`
			} `xml:",any"`
		} `xml:"diff"`
	}
	if err := xml.Unmarshal(raw, &delta); err != nil {
		return api.Errorf(api.CodeUnavailable, "the output of thin_delta is invalid or too long: %v", err)
	}
	if delta.Diff == nil || delta.Sectors < 1 || delta.Sectors > chunkMax {
		return api.Errorf(api.CodeUnavailable, "the output of thin_delta has no comparison or no valid chunk size")
	}
	chunk, next := delta.Sectors*blockBytes, int64(0)
	for _, run := range delta.Diff.Runs {
		if run.Begin < next || run.Length < 1 || run.Length > 2*api.VolumeSizeMax/chunk-run.Begin {
			return api.Errorf(api.CodeUnavailable, "the output of thin_delta has an invalid range at chunk %d", run.Begin)
		}
		next = run.Begin + run.Length
		if start := run.Begin * chunk; start < sizeBytes && (all || run.XMLName.Local != "same") {
			each(plugins.Range{Offset: start, Length: min(next*chunk, sizeBytes) - start})
		}
	}
	return nil
}
